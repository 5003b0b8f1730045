//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// A client sends LOCK.RELEASE to a gateway that is paused. The client gives up, and acquires the lock again under the same
// owner name through a second gateway. When the first gateway resumes and reads the old LOCK.RELEASE, it must not release
// the new lease.
func TestServe_DelayedReleaseDoesNotReleaseNewerLease(t *testing.T) {
	t.Parallel()
	nodes, data := quorumtest.LockNodes(t, 3, redisserver.WithPersistence()), quorumtest.RedisServer(t)
	environ := []string{
		"REDLOCK_NODES=" + strings.Join(addresses(nodes), ","),
		"REDLOCK_DATA=redis://" + data.Addr(),
	}
	first, second := startGateway(t, environ), startGateway(t, environ)
	watcher, other := first.client(t, redis.Options{}), second.client(t, redis.Options{})
	t.Cleanup(func() { first.signal(syscall.SIGCONT) }) // a stopped process cannot exit
	for round := range 5 {
		name := fmt.Sprintf("job-%d", round)
		client := dialGateway(t, first.ready.Listen)
		if got, err := client.call("LOCK.ACQUIRE", name, "one", "60000"); got != ":1" {
			t.Fatalf("LOCK.ACQUIRE = %q, %v, want :1", got, err)
		}
		first.signal(syscall.SIGSTOP)
		if _, err := fmt.Fprintf(client, "LOCK.RELEASE %s one\r\n", name); err != nil {
			t.Fatal(err)
		}
		_ = client.Close()
		for sent := time.Now(); time.Since(sent) < 400*time.Millisecond; {
			wantSays(t, other, "LOCK.ACQUIRE "+name+" one 60000", "1")
		}
		first.signal(syscall.SIGCONT)
		clitest.Await(t, "the first gateway is done with the client", func() bool {
			return strings.Contains(says(watcher, "INFO clients"), "connected_clients:1\r")
		})
		wantSays(t, other, "LOCK.ACQUIRE "+name+" two 60000", "0")
	}
}
