// Package migrate_test runs the programs from before, during and after a migration on the same servers.
package migrate_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

func TestMixedLibraries_LoseNoIncrement(t *testing.T) {
	ctx, bin := t.Context(), t.TempDir()
	if out, err := exec.CommandContext(ctx, "go", "build", "-o", bin, "./before", "./gradual", "./after").CombinedOutput(); err != nil {
		t.Fatalf("building the programs: %v\n%s", err, out)
	}
	servers := quorumtest.LockNodes(t, 3)
	data := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	defer data.Close()

	// Relays hold back each program's requests until all programs have connected, so that they really compete.
	names := []string{"before", "before", "gradual", "after"}
	var connected atomic.Int64
	start := make(chan struct{})
	var programs sync.WaitGroup
	for _, name := range names {
		arrive := sync.OnceFunc(func() {
			if int(connected.Add(1)) == len(names) {
				close(start)
			}
		})
		var nodes []string
		for _, server := range servers {
			nodes = append(nodes, quorumtest.SlowRelay(t, server.Addr(), func(ctx context.Context) {
				arrive()
				select {
				case <-start:
				case <-ctx.Done():
				}
			}))
		}
		programs.Go(func() {
			cmd := exec.CommandContext(ctx, filepath.Join(bin, name))
			cmd.Env = append(os.Environ(), "REDLOCK_NODES="+strings.Join(nodes, ","), "REDIS_ADDR="+data.Options().Addr)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", name, err, out)
			}
		})
	}
	programs.Wait()
	if n, err := data.Get(ctx, "counter").Int(); n != 400 || err != nil {
		t.Errorf("the counter is %d (%v), want 400", n, err)
	}
}
