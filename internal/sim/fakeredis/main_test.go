package fakeredis_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// scripts returns the Lua scripts of the lock and of the cache by name.
func scripts(t testing.TB) map[string]string {
	t.Helper()
	var files []string
	for _, pattern := range []string{
		"quorum/redisnode/internal/lua/generated/batch.lua", "quorum/redisnode/internal/lua/guard.lua",
		"quorum/redisnode/internal/operator/*.lua", "redlock/stampede/*.lua",
	} {
		some, err := filepath.Glob(filepath.Join("..", "..", "..", filepath.FromSlash(pattern)))
		testkit.Must(t, err)
		files = append(files, some...)
	}
	sources := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		sources[strings.TrimSuffix(filepath.Base(file), ".lua")] = string(text)
	}
	if len(sources) == 0 {
		t.Fatal("no scripts found")
	}
	return sources
}

// An operation is one operation of a batch. Its kind may be followed by a slash and some of the script's options.
type operation struct{ kind, key, value, ttl, limit string }

// batch returns the arguments of the batch script after its source or digest.
func batch(ops ...operation) []string {
	args := []string{strconv.Itoa(len(ops))}
	plan, releases := "", 0
	terms := []string{}
	for i, o := range ops {
		args = append(args, o.key)
		if o.kind == "release/t" && o.ttl == "0" { // a plain release needs no further arguments
			plan += "/"
			if releases == i {
				releases++
			}
			continue
		}
		plan += string(rune('0' + len(terms)/4))
		kind, options, _ := strings.Cut(o.kind, "/")
		terms = append(terms, kind, inPlace(options), o.ttl, o.limit)
	}
	args = append(args, plan+string(rune('/'+len(terms)/4))+string(rune('/'+releases)))
	for _, o := range ops {
		args = append(args, o.value)
	}
	args = append(args, terms...)
	return args
}

// inPlace puts the options of an operation where the batch script expects them.
func inPlace(options string) string {
	places := []byte("----")
	for _, option := range []byte(options) {
		places[min(strings.IndexByte("wtngi", option), 3)] = option
	}
	return string(places)
}

// inBubble runs a test with a new server inside a synctest bubble.
func inBubble(t *testing.T, test func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		server := fakeredis.New(0, clock.Process(), fakeredis.Config{})
		t.Cleanup(func() { testkit.Must(t, server.Close()) })
		test(t, server, server.Link(0))
	})
}

// moment is long enough for a message to arrive over a link without faults, or over a link whose Hold has just ended.
const moment = time.Millisecond

// pass waits in virtual time.
func pass(d time.Duration) { time.Sleep(d) }

// settle waits until the client library has finished its background work.
func settle() { pass(5 * time.Second) }

// wantValue checks the value that the server stores under the key. An empty want means that the key must not exist.
func wantValue(t testing.TB, s *fakeredis.Server, key, want string) {
	t.Helper()
	got := ""
	for _, held := range s.Keys() {
		if held.Key == key {
			got = held.Value
		}
	}
	if got != want {
		t.Errorf("%s holds %q, want %q", key, got, want)
	}
}
