package failover

import (
	"context"
	"io"
	"log/slog"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestMain(m *testing.M) {
	// Every trial loses connections and leases on purpose.
	logging.Disable()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	os.Exit(quorumtest.LeakFree(m))
}

// stepTimeout bounds steps that must succeed eventually, however busy the machine is.
const stepTimeout = 90 * time.Second

var started = time.Now()

// now returns the time since the tests started. All histories and messages use this clock.
func now() time.Duration { return time.Since(started) }

// fullForm reports whether the tests run at the size of the published figures.
func fullForm() bool { return testkit.FullRun() && !testing.Short() }

// stopAtEnd stops a deployment when the test ends.
func stopAtEnd(t testing.TB, servers io.Closer) {
	t.Cleanup(func() { testkit.Must(t, servers.Close()) })
}

// closeAtEnd closes a Locker or a Redis client when the test ends. It ignores errors, because the servers may be down.
func closeAtEnd[C io.Closer](t testing.TB, client C) C {
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// sleep waits for d, and reports whether ctx is still live.
func sleep(ctx context.Context, d time.Duration) bool { return clock.Sleep(ctx, d) == nil }

// backOff waits between two attempts, and reports whether ctx is still live. It waits longer while the process is short
// of CPU. Otherwise requests would time out, and the reconnections would keep the process overloaded.
func backOff(ctx context.Context, d time.Duration) bool {
	due := time.Now().Add(d)
	return sleep(ctx, d) && sleep(ctx, min(20*time.Since(due), 10*time.Second))
}

// useMoreThreads raises GOMAXPROCS for the duration of the test. This one process runs all clients and proxies. On a busy
// machine, each of its threads gets only as much CPU time as one Redis server, so the process needs more threads to keep up.
func useMoreThreads(t *testing.T) {
	before := runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), concurrentTrials))
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// retry calls f until it succeeds or ctx is canceled, and returns its last error.
func retry(ctx context.Context, f func() error) error {
	for {
		if err := f(); err == nil || !backOff(ctx, pollInterval) {
			return err
		}
	}
}

// eventually fails the test unless f succeeds within stepTimeout. Failovers need a longer limit and slower polling than
// testkit.EventuallySucceeds has.
func eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	if err := retry(ctx, f); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}
