package atomic_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

// TestMain checks that the tests leave nothing behind. Without redis-server, tests skip themselves; examples cannot, so
// they are left out here.
func TestMain(m *testing.M) {
	logging.Disable() // tests make servers fail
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
	must(t, err)
	return r
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shoes is the order that most tests use.
func shoes(id string, quantity int64) atomic.Order {
	return atomic.Order{Stock: "{shoe}:stock", Log: "{shoe}:orders", ID: id, Quantity: quantity}
}

// scripts returns the sources of all scripts by file name.
func scripts(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob("*.lua")
	must(t, err)
	if len(files) == 0 {
		t.Fatal("found no script, so this test tests nothing")
	}
	sources := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		sources[file] = string(text)
	}
	return sources
}
