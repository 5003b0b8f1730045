// Package lua holds the scripts that a node runs on Redis.
//
// guard.lua, term.lua and prolong.lua are sent as they are. All other Lua files are parts of the batch script, which executes lock
// operations: start with dispatch.lua. assemble.go has the rules by which the parts are joined.
//
// The folder generated has the batch script exactly as it is sent, for the linter and for looking up the line number in an
// error of Redis. It also has reference.lua, the same script without fast paths and with comments. After changing a part, update
// that folder with "make golden".
package lua

import (
	"embed"
	"io/fs"
	"slices"

	"github.com/redis/go-redis/v9"
)

var (
	//go:embed *.lua
	files embed.FS
	//go:embed guard.lua
	guardSource string
	//go:embed term.lua
	termSource string
	//go:embed prolong.lua
	prolongSource string
)

var (
	// Guard returns the server's guard state, and opens the server for votes.
	Guard = NewScript(guardSource)
	// Term returns the term of a replicated group.
	Term = NewScript(termSource)
	// Prolong restarts a quarantine that is running.
	Prolong = NewScript(prolongSource)
)

// DummyWrite is the source of a script that advances the replication stream, even on a server that has reached maxmemory. Such
// a server refuses HSET only as the first write of a script. KEYS[1] is the key of term.lua.
const DummyWrite = "redis.call('HDEL', KEYS[1], '') return redis.call('HSET', KEYS[1], 'write', '')"

// A Script is the source of a Lua script, and its name in the server's script cache.
type Script struct{ Source, SHA string }

// NewScript returns the script with this source.
func NewScript(source string) Script { return Script{source, redis.NewScript(source).Hash()} }

// Call returns the command that runs the script, and its first argument. bySource selects EVAL instead of EVALSHA.
func (s Script) Call(bySource bool) (command, argument string) {
	if bySource {
		return "EVAL", s.Source
	}
	return "EVALSHA", s.SHA
}

// Batch returns the batch script. prefix starts the names of the library's own keys. Batch panics if the embedded files break
// the rules in assemble.go.
func Batch(prefix string) Script {
	source, err := assemble(files, partsIn(files), prefix)
	if err != nil {
		panic("redisnode: assembling the batch script: " + err.Error())
	}
	return NewScript(source)
}

// partsIn returns the names of the Lua files in folder that are not scripts of their own.
func partsIn(folder fs.FS) []string {
	names, _ := fs.Glob(folder, "*.lua") // Glob fails only for a malformed pattern
	ownScripts := []string{"guard.lua", "term.lua", "prolong.lua"}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(ownScripts, name) })
}
