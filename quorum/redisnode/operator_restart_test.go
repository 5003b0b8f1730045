package redisnode_test

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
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

// A restarter performs a planned restart of a server on which a client holds the lock "held". A planned restart writes a
// random marker just before the server stops, and skips the quarantine if the restarted server still has the marker.
type restarter struct {
	voter
	server   *redisserver.Server
	proxy    *faultproxy.Proxy // between the Restart and the server
	plain    *redis.Client
	snapshot string // the path of the server's RDB file
	token    uint64 // the fencing token of the lock "held"
	restart  *redisnode.Restart
}

// longEnough is a MaxTTL that no test outlasts.
const longEnough = 5 * time.Minute

// snapshots makes a server save its data when it stops, but not before.
var snapshots = redisserver.WithConfig("--save", "3600", "1", "--repl-diskless-sync-delay", "0")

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
	r.proxy = startProxy(t, r.server)
	r.restart = open(t, &redis.Options{Addr: r.proxy.Addr()}).Restart(clock.Drift{Rate: clock.DefaultRate})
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

func (r *restarter) readSnapshot() []byte {
	r.Helper()
	file, err := os.ReadFile(r.snapshot)
	testkit.Must(r.T, err)
	return file
}

// replicate makes the given server a replica of the server at addr, and waits until the initial synchronization is complete.
func (r *restarter) replicate(replica *redis.Client, addr string) {
	r.Helper()
	host, port, _ := strings.Cut(addr, ":")
	testkit.Must(r.T, replica.Do(r.Context(), "REPLICAOF", host, port).Err())
	testkit.Eventually(r, "the replica is in sync", func() bool {
		return strings.Contains(replica.Info(r.Context(), "replication").Val(), "master_link_status:up")
	})
}

func TestRestart_SkipsQuarantineWhenDataIsIntact(t *testing.T) {
	t.Parallel()
	log := func(fsync string) redisserver.Option {
		return redisserver.WithConfig("--appendonly", "yes", "--appendfsync", fsync)
	}
	tests := map[string]struct {
		opts      []redisserver.Option
		meanwhile func(r *restarter) // runs between the start of the server and Restart.Open
	}{
		"with snapshots":                          {opts: []redisserver.Option{snapshots}},
		"with an AOF synced always":               {opts: []redisserver.Option{log("always")}},
		"with an AOF synced every second":         {opts: []redisserver.Option{log("everysec")}},
		"with an AOF that is never synced":        {opts: []redisserver.Option{log("no")}},
		"with an AOF and snapshots":               {opts: []redisserver.Option{log("everysec"), snapshots}},
		"a client connects in between":            {[]redisserver.Option{snapshots}, func(r *restarter) { r.hello() }},
		"a client ends the quarantine in between": {[]redisserver.Option{snapshots}, func(r *restarter) { r.open() }},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, tc.opts...)
			r.stop()
			r.start()
			if tc.meanwhile != nil {
				tc.meanwhile(r)
			}
			testkit.Must(t, r.restart.Open(t.Context()))
			r.wantOpenWithData()
		})
	}
}

// wantOpenWithData checks that the server is out of quarantine, and still has the lock and its fencing counter.
func (r *restarter) wantOpenWithData() {
	r.Helper()
	if state := r.hello(); !state.Open || state.Forgot {
		r.Errorf("the guard state is %+v, want an open server that has lost nothing", state)
	}
	rival := quorum.Op{Kind: quorum.Acquire, Key: "held", Value: "rival", TTL: time.Second, Guard: r.guard}
	wantVerdict(r.T, r.asks(rival), quorum.Other)
	if counter, err := r.plain.Get(r.Context(), "redlock:token:held").Uint64(); counter != r.token {
		r.Errorf("the counter of tokens is %d (%v), want %d", counter, err, r.token)
	}
}

// Since Redis 7, a primary keeps its replication ID across a restart, so that its replicas can resume replication. A planned
// restart of a server that has a replica must still skip the quarantine.
func TestRestart_SkipsQuarantineOnServerWithReplica(t *testing.T) {
	t.Parallel()
	r := newRestarter(t, longEnough, snapshots)
	r.replicate(plainClient(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr()}), r.server.Addr())
	r.stop()
	r.start()
	testkit.Must(t, r.restart.Open(t.Context()))
	r.wantOpenWithData()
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
		testkit.Must(t, r.restart.Open(t.Context()))
		r.wantOpenWithData()
	}
}

// In each case, the planned restart begins normally, but the server that comes back may lack a lock that is still held.
func TestRestart_KeepsQuarantineWhenDataMayBeLost(t *testing.T) {
	t.Parallel()
	log := redisserver.WithPersistence()
	tests := map[string]struct {
		opts   redisserver.Option
		maxTTL time.Duration // 0 means the default
		broken func(r *restarter)
		why    string
	}{
		"the snapshot is from before the restart": {opts: snapshots, broken: func(r *restarter) {
			testkit.Must(r.T, r.plain.Save(r.Context()).Err())
			old := r.readSnapshot()
			r.stop()
			testkit.Must(r.T, os.WriteFile(r.snapshot, old, 0o600))
			r.start()
		}, why: "differs from its data before"},
		"the snapshot is from an earlier planned restart": {opts: snapshots, broken: func(r *restarter) {
			r.stop()
			old := r.readSnapshot()
			r.start()
			testkit.Must(r.T, r.restart.Open(r.Context()))
			r.grant("forgotten", r.guard.MaxTTL)
			r.stop()
			testkit.Must(r.T, os.WriteFile(r.snapshot, old, 0o600))
			r.start()
		}, why: "differs from its data before"},
		"the server crashed after the restart was completed": {opts: snapshots, broken: func(r *restarter) {
			r.stop()
			r.start()
			testkit.Must(r.T, r.restart.Open(r.Context()))
			r.grant("forgotten", r.guard.MaxTTL)
			r.crash()
		}, why: "needs a successful Stop or Freeze"},
		"the server crashed after another client opened it": {opts: log, broken: func(r *restarter) {
			r.stop()
			r.start()
			r.open()
			r.grant("forgotten", r.guard.MaxTTL)
			r.crash()
		}, why: "differs from its data before"},
		"the server crashed after its quarantine elapsed": {opts: snapshots, maxTTL: 200 * time.Millisecond, broken: func(r *restarter) {
			r.stop()
			r.start()
			<-time.After(r.guard.MaxTTL)
			r.open()
			r.grant("forgotten", r.guard.MaxTTL)
			r.crash()
		}, why: "unreachable for"},
		"the server was started twice": {opts: snapshots, broken: func(r *restarter) {
			r.stop()
			held := r.proxy.HoldCommand(1, faultproxy.Named("time"), 0) // stall Open after it has seen the first new process
			r.start()
			ctx, cancel := context.WithCancel(r.Context())
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				_ = r.restart.Open(ctx)
			}()
			<-held.Caught()
			cancel()
			<-ended
			held.Release()
			r.open()
			r.grant("forgotten", r.guard.MaxTTL)
			r.crash()
		}, why: "started twice"},
		"another server has its address": {opts: snapshots, broken: func(r *restarter) {
			r.stop()
			r.server = quorumtest.RedisServer(r.T)
			r.proxy.Retarget(r.server.Addr())
		}, why: "differs from its data before"},
		"it has the data of its replica": {opts: snapshots, broken: func(r *restarter) {
			replica := quorumtest.RedisServer(r.T, redisserver.WithConfig("--repl-diskless-sync-delay", "0"))
			r.replicate(plainClient(r.T, &redis.Options{Addr: replica.Addr()}), r.server.Addr())
			r.stop()
			testkit.Must(r.T, plainClient(r.T, &redis.Options{Addr: replica.Addr()}).Do(r.Context(), "REPLICAOF", "NO", "ONE").Err())
			r.start()
			r.replicate(r.plain, replica.Addr())
			testkit.Must(r.T, r.plain.Do(r.Context(), "REPLICAOF", "NO", "ONE").Err())
		}, why: "differs from its data before"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, cmp.Or(tc.maxTTL, longEnough), tc.opts)
			tc.broken(r)
			r.wantQuarantine(tc.why)
		})
	}
}

// wantQuarantine checks that the restart does not open the server.
func (r *restarter) wantQuarantine(why string) {
	r.Helper()
	if err := r.restart.Open(r.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) || !strings.Contains(err.Error(), why) {
		r.Errorf("Open = %v, want ErrMayHaveForgotten with %q", err, why)
	}
	if state := r.hello(); state.Open {
		r.Errorf("the guard state is %+v, want a quarantine", state)
	}
}

// The server is killed while it writes its final snapshot, so it restarts from an older one.
func TestRestart_KeepsQuarantineAfterCrashDuringSave(t *testing.T) {
	t.Parallel()
	r := newRestarter(t, longEnough, snapshots)
	testkit.Must(t, r.plain.Save(t.Context()).Err()) // an older snapshot, without the marker
	r.grant("forgotten", r.guard.MaxTTL)
	testkit.Must(t, r.plain.ConfigSet(t.Context(), "rdb-key-save-delay", "60000000").Err()) // a minute for each key
	stopped := make(chan error, 1)
	go func() { stopped <- r.restart.Stop(t.Context()) }()
	testkit.Eventually(t, "the server is saving its snapshot", func() bool {
		files, _ := filepath.Glob(filepath.Join(filepath.Dir(r.snapshot), "temp-*.rdb"))
		return len(files) > 0
	})
	r.crash()
	testkit.Must(t, <-stopped)
	r.wantQuarantine("differs from its data before")
}

// Redis removes expired keys while it loads its data. If the server's clock has stepped forward during the restart, the
// removed keys may include locks that are still held, so the quarantine must stay. A backward step removes no key early.
func TestRestart_KeepsQuarantineOnlyIfClockStepsForward(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		step time.Duration
		why  string // part of the error, or "" if the quarantine is skipped
	}{
		"forward": {time.Minute, "stepped forward by 59"},
		"back":    {-time.Minute, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			library, err := clockshim.Build(t.Context(), dir)
			if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
				testenv.Skipf(t, "%v", err)
			}
			testkit.Must(t, err)
			wall, err := clockshim.NewClock(filepath.Join(dir, "clock"))
			testkit.Must(t, err)
			defer wall.Close()
			r := newRestarter(t, longEnough, snapshots, redisserver.WithEnv(clockshim.Env(library, wall.Path())...))
			r.stop()
			testkit.Must(t, wall.Step(tc.step))
			r.start()
			if tc.why != "" {
				r.wantQuarantine(tc.why)
				return
			}
			testkit.Must(t, r.restart.Open(t.Context()))
			r.wantOpenWithData()
		})
	}
}

// Freeze is for servers that a service manager, such as systemd or Kubernetes, restarts. Freeze only pauses writes for a
// limited time; each case then plays the service manager and stops and starts the server. The quarantine is skipped only if
// the server stopped while writes were still paused, and came back with all its data.
func TestFreeze_SkipsQuarantineOnlyIfServerSavesInTime(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		opts    redisserver.Option
		freeze  time.Duration
		restart func(r *restarter)
		why     string // part of the error, or "" if the quarantine is skipped
	}{
		"stopped by SIGTERM": {snapshots, time.Minute, func(r *restarter) { r.terminate(); r.start() }, ""},
		"stopped by SHUTDOWN": {snapshots, time.Minute, func(r *restarter) {
			r.needsUnpause()
			_ = r.plain.Shutdown(r.Context())
			r.start()
		}, ""},
		"killed without saving":   {snapshots, time.Minute, func(r *restarter) { r.crash() }, "differs from its data before"},
		"killed, but with an AOF": {redisserver.WithPersistence(), time.Minute, func(r *restarter) { r.crash() }, ""},
		"stopped after the freeze has ended": {snapshots, 50 * time.Millisecond, func(r *restarter) {
			r.grant("later", r.guard.MaxTTL) // blocks until the freeze ends
			r.terminate()
			r.start()
		}, "not stopped in time"},
		"never stopped": {snapshots, 50 * time.Millisecond, func(*restarter) {}, "not stopped in time, and still grants locks"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, tc.opts)
			testkit.Must(t, r.restart.Freeze(t.Context(), tc.freeze))
			tc.restart(r)
			err := r.restart.Open(t.Context())
			if tc.why == "" {
				testkit.Must(t, err)
				r.wantOpenWithData()
			} else if err == nil || !strings.Contains(err.Error(), tc.why) {
				t.Errorf("Open = %v, want %q", err, tc.why)
			}
			if number := r.plain.HGet(t.Context(), "redlock:meta", "forgot").Val(); number != "" && r.hello().Open {
				t.Errorf("the server is open and still has the marker %q, want the marker removed", number)
			}
		})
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
			if left := r.plain.HGet(t.Context(), "redlock:meta", "forgot").Val(); left != "" || !r.server.Alive() {
				t.Errorf("server alive = %v, marker = %q; want a running server without a marker", r.server.Alive(), left)
			}
			if err := r.restart.Open(t.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) {
				t.Errorf("Open = %v, want ErrMayHaveForgotten", err)
			}
		})
	}
}
