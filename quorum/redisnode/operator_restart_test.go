package redisnode_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A voter sends operations to one server with the restart guard enabled.
type voter struct {
	*testing.T
	guard *quorum.Guard
	asks  func(quorum.Op) quorum.Answer
}

// hello returns the server's restart guard state.
func (v *voter) hello() quorum.GuardState {
	v.Helper()
	answer := v.asks(quorum.Op{Kind: quorum.Hello, Guard: v.guard})
	wantVerdict(v.T, answer, quorum.Mine)
	return *answer.Guard
}

// open ends the server's quarantine, as redlock bootstrap --force does.
func (v *voter) open() {
	v.Helper()
	state := v.hello()
	wantVerdict(v.T, v.asks(quorum.Op{
		Kind: quorum.Open, Guard: v.guard, Opening: &quorum.Opening{RunID: state.RunID, FirstAsked: state.FirstAsked},
	}), quorum.Mine)
}

// grant acquires a key, and returns its fencing token.
func (v *voter) grant(key string, ttl time.Duration) uint64 {
	v.Helper()
	answer := v.asks(quorum.Op{
		Kind: quorum.Acquire, Key: key, Value: "me", TTL: ttl, TokenHint: 1, MaxTTL: ttl, Guard: v.guard,
	})
	wantVerdict(v.T, answer, quorum.Mine)
	return answer.Token
}

// A restarter performs a planned restart of a server on which a client holds the lock "held".
type restarter struct {
	voter
	server   *redisserver.Server
	plain    *redis.Client
	snapshot string // the path of the server's RDB file
	token    uint64 // the fencing token of the lock "held"
	restart  *redisnode.Restart
}

// longEnough is a MaxTTL that no test outlasts.
const longEnough = 5 * time.Minute

// snapshots makes a server save its data when it stops, but not before.
var snapshots = redisserver.WithConfig("--save", "3600", "1")

func newRestarter(t *testing.T, maxTTL time.Duration, opts ...redisserver.Option) *restarter {
	r := &restarter{server: quorumtest.RedisServer(t, opts...)}
	// Each operation is sent on a new connection.
	r.voter = voter{t, &quorum.Guard{MaxTTL: maxTTL, Size: 1}, func(op quorum.Op) quorum.Answer {
		return ask(t, open(t, &redis.Options{Addr: r.server.Addr()}), patience, op)
	}}
	r.plain = plainClient(t, &redis.Options{Addr: r.server.Addr(), MaxRetries: -1})
	config, err := r.plain.ConfigGet(t.Context(), "dir").Result()
	testkit.Must(t, err)
	r.snapshot = filepath.Join(config["dir"], "dump.rdb")
	r.open()
	r.token = r.grant("held", r.guard.MaxTTL)
	r.restart = open(t, &redis.Options{Addr: r.server.Addr()}).Restart(clock.Drift{Rate: clock.DefaultRate})
	return r
}

func (r *restarter) stop() {
	r.Helper()
	testkit.Must(r.T, r.restart.Stop(r.Context()))
}

// start waits for the old server process to exit, and starts a new one.
func (r *restarter) start() {
	r.Helper()
	testkit.Eventually(r, "the server has exited", func() bool { return !r.server.Alive() })
	testkit.Must(r.T, r.server.Restart(r.Context()))
}

// crash kills the server and starts it again.
func (r *restarter) crash() {
	r.Helper()
	testkit.Must(r.T, r.server.Kill())
	r.start()
}

func TestRestart_KeepsDataAndQuarantine(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]redisserver.Option{
		"with snapshots":                   snapshots,
		"with an AOF that is never synced": redisserver.WithConfig("--appendonly", "yes", "--appendfsync", "no"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, config)
			r.stop()
			r.start()
			r.wantQuarantineWithData()
		})
	}
}

// wantQuarantineWithData checks that Open leaves the server in quarantine, and that the server still has the lock and its fencing
// counter.
func (r *restarter) wantQuarantineWithData() {
	r.Helper()
	if err := r.restart.Open(r.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) || !strings.Contains(err.Error(), "has restarted") {
		r.Errorf("Open = %v, want ErrMayHaveForgotten because of the restart", err)
	}
	if state := r.hello(); state.Open || state.Forgot {
		r.Errorf("the guard state is %+v, want a quarantine of a server that has its data", state)
	}
	wantVerdict(r.T, r.asks(quorum.Op{Kind: quorum.Extend, Key: "held", Value: "me", TTL: time.Second, Guard: r.guard}), quorum.Mine)
	if counter, err := r.plain.Get(r.Context(), "redlock:token:held").Uint64(); counter != r.token {
		r.Errorf("the counter of tokens is %d (%v), want %d", counter, err, r.token)
	}
}

// The operator's ACL user is the one in docs/servers.md.
func TestRestart_WorksWithDocumentedPermissions(t *testing.T) {
	t.Parallel()
	const rights = "on >secret ~redlock:* -@all +hello +eval +evalsha +time +hmget +hset +hdel +info +config|get "
	for _, right := range []string{"+shutdown", "+client|pause"} {
		r := newRestarter(t, longEnough, snapshots, redisserver.WithConfig(strings.Fields("--user operator "+rights+right)...))
		opts := &redis.Options{Addr: r.server.Addr(), Username: "operator", Password: "secret"}
		r.restart = open(t, opts).Restart(clock.Drift{Rate: clock.DefaultRate})
		if right == "+shutdown" {
			r.stop()
		} else {
			testkit.Must(t, r.restart.Freeze(t.Context(), time.Minute))
			r.terminate()
		}
		r.start()
		r.wantQuarantineWithData()
	}
}

func TestFreeze_OpenFailsIfServerIsNeverStopped(t *testing.T) {
	t.Parallel()
	r := newRestarter(t, longEnough, snapshots)
	testkit.Must(t, r.restart.Freeze(t.Context(), 50*time.Millisecond))
	if err := r.restart.Open(t.Context()); err == nil || !strings.Contains(err.Error(), "not stopped in time, and still grants locks") {
		t.Errorf("Open = %v, want an error that the server was not stopped", err)
	}
}

func TestThaw_ResumesWritesAndCancelsRestart(t *testing.T) {
	t.Parallel()
	r := newRestarter(t, longEnough, snapshots)
	r.needsUnpause()
	testkit.Must(t, r.restart.Freeze(t.Context(), time.Minute))
	r.restart.Thaw(t.Context())
	r.grant("another", r.guard.MaxTTL) // would block for the whole minute without Thaw
	if err := r.restart.Open(t.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) {
		t.Errorf("Open = %v, want ErrMayHaveForgotten", err)
	}
}

// needsUnpause skips the test on servers older than Redis 6.2, which cannot receive commands during a CLIENT PAUSE.
func (r *restarter) needsUnpause() {
	r.Helper()
	quorumtest.NeedsRedis(r, 6, 2, "CLIENT UNPAUSE")
}

// terminate ends the server as systemd and Kubernetes do.
func (r *restarter) terminate() {
	r.Helper()
	process, err := os.FindProcess(r.server.PID())
	testkit.Must(r.T, err)
	testkit.Must(r.T, process.Signal(syscall.SIGTERM))
}

// Stop leaves a server running if the server would lose its locks, or cannot save them.
func TestRestart_StopLeavesServerRunningIfLocksCouldBeLost(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		opts  redisserver.Option
		spoil func(r *restarter)
		why   string
	}{
		"no persistence": {redisserver.WithConfig(), func(*restarter) {}, "has no persistence"},
		"in quarantine": {snapshots, func(r *restarter) {
			testkit.Must(r.T, r.plain.HSet(r.Context(), "redlock:meta", "open", "0").Err())
		}, "is in quarantine"},
		"the snapshot cannot be saved": {snapshots, func(r *restarter) { testkit.Must(r.T, os.RemoveAll(filepath.Dir(r.snapshot))) }, "was not stopped"},
		"the snapshot cannot be saved beside an AOF": {redisserver.WithPersistence(), func(r *restarter) {
			testkit.Must(r.T, os.RemoveAll(filepath.Dir(r.snapshot)))
		}, "was not stopped"},
		"the user lacks SHUTDOWN": {snapshots, func(r *restarter) {
			testkit.Must(r.T, r.plain.Do(r.Context(), "ACL", "SETUSER", "default", "-shutdown").Err())
		}, "grant the user +shutdown"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, tc.opts)
			tc.spoil(r)
			if err := r.restart.Stop(t.Context()); err == nil || !strings.Contains(err.Error(), tc.why) {
				t.Errorf("Stop = %v, want %q", err, tc.why)
			}
			if !r.server.Alive() {
				t.Error("the server has stopped")
			}
			if err := r.restart.Open(t.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) {
				t.Errorf("Open = %v, want ErrMayHaveForgotten", err)
			}
		})
	}
}
