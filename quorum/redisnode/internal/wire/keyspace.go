package wire

import (
	"sync"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
)

// KeyPrefix starts the names of the library's own keys and channels.
const KeyPrefix = "redlock:"

// A Keyspace says how a node names its keys.
type Keyspace struct {
	// Tag is the Cluster hash tag of all keys, or "".
	Tag string
	// LockPrefix is put before the key of each operation.
	LockPrefix string
	// MetaKey is the hash in which the scripts keep data about the node as a whole.
	MetaKey string
	// probeKey is the key that stands for [quorum.ProbeKey]. It is among the library's own keys, which the Redis user may access.
	probeKey string
	// Batch returns the script that executes a batch of operations; see lua/dispatch.lua. The first call assembles it.
	Batch func() lua.Script
}

// PlainKeyspace is the keyspace of every node without a hash tag.
var PlainKeyspace = newKeyspace("")

// newKeyspace returns the keyspace in which the key of every lock starts with lockPrefix.
func newKeyspace(lockPrefix string) *Keyspace {
	own := KeyPrefix + lockPrefix
	batch := sync.OnceValue(func() lua.Script { return lua.Batch(own) })
	return &Keyspace{LockPrefix: lockPrefix, MetaKey: own + "meta", probeKey: own + "probe", Batch: batch}
}

// TaggedKeyspace returns the keyspace in which all keys have the given Cluster hash tag, or no tag if tag is "".
func TaggedKeyspace(tag string) *Keyspace {
	if tag == "" {
		return PlainKeyspace
	}
	k := newKeyspace("{" + tag + "}:")
	k.Tag = tag
	return k
}
