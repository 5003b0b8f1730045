package atomic_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

// TestMain checks that the tests leak no goroutines or processes. Without redis-server, tests skip themselves; examples
// cannot skip, so they are not run at all.
func TestMain(m *testing.M) {
	logging.Disable() // go-redis would log the server failures that tests cause on purpose
	os.Exit(quorumtest.LeakFree(quorumtest.WithExampleServers(m)))
}

// onServer returns the recipes on a new server, and a plain client of the same server.
func onServer(t *testing.T) (*atomic.Recipes, *redis.Client) {
	t.Helper()
	addr := quorumtest.RedisServer(t).Addr()
	return recipes(t, client(t, &redis.Options{Addr: addr})), client(t, &redis.Options{Addr: addr})
}

func client(t *testing.T, opts *redis.Options) *redis.Client {
	t.Helper()
	c := redis.NewClient(opts)
	t.Cleanup(func() { c.Close() })
	return c
}

func recipes(t *testing.T, c redis.UniversalClient) *atomic.Recipes {
	t.Helper()
	r, err := atomic.New(c)
	testkit.Must(t, err)
	return r
}

// shoes returns an Order for the stock and log keys that most tests use.
func shoes(id string, quantity int64) atomic.Order {
	return atomic.Order{Stock: "{shoe}:stock", Log: "{shoe}:orders", ID: id, Quantity: quantity}
}

// scripts returns the sources of all scripts by file name.
func scripts(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob("*.lua")
	testkit.Must(t, err)
	if len(files) == 0 {
		t.Fatal("found no script, so this test tests nothing")
	}
	sources := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		sources[file] = string(text)
	}
	return sources
}
