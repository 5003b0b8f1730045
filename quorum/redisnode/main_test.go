package redisnode_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A journal records what the client library would print to standard error.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) Printf(_ context.Context, format string, args ...any) {
	if strings.Contains(format, "state changed by hook") {
		return // go-redis prints this if a Cluster client is closed while it reloads its map of slots in the background
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, fmt.Sprintf(format, args...))
}

// TestMain fails the run if go-redis logged anything, because the library must stay silent whatever happens to its nodes.
// It also fails the run if a goroutine leaks.
func TestMain(m *testing.M) {
	var printed journal
	redis.SetLogger(&printed)
	code := quorumtest.LeakFree(m)
	if len(printed.lines) > 0 {
		fmt.Fprintf(os.Stderr, "the client library printed %q\n", printed.lines)
		code = 1
	}
	os.Exit(code)
}
