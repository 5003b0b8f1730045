package redisnode

import (
	"sync"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
)

// keyPrefix starts the names of the library's own keys and channels.
const keyPrefix = "redlock:"

// A keyspace says how a node names its keys.
type keyspace struct {
	// tag is the Cluster hash tag of all keys, or "".
	tag string
	// lockPrefix is put before the key of each operation.
	lockPrefix string
	// metaKey is the hash in which the scripts keep data about the node as a whole.
	metaKey string
	// probeKey is the key that stands for [quorum.ProbeKey]. It is among the library's own keys, which the Redis user may access.
	probeKey string
	// batch returns the script that executes a batch of operations; see internal/lua/dispatch.lua. The first call assembles it.
	batch func() lua.Script
}

// plainKeyspace is the keyspace of every node without a hash tag.
var plainKeyspace = newKeyspace("")

// newKeyspace returns the keyspace in which the key of every lock starts with lockPrefix.
func newKeyspace(lockPrefix string) *keyspace {
	own := keyPrefix + lockPrefix
	batch := sync.OnceValue(func() lua.Script { return lua.Batch(own) })
	return &keyspace{lockPrefix: lockPrefix, metaKey: own + "meta", probeKey: own + "probe", batch: batch}
}

// taggedKeyspace returns the keyspace in which all keys have the given Cluster hash tag, or no tag if tag is "".
func taggedKeyspace(tag string) *keyspace {
	if tag == "" {
		return plainKeyspace
	}
	k := newKeyspace("{" + tag + "}:")
	k.tag = tag
	return k
}
