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
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A voter is a server that grants locks.
type voter struct {
	*testing.T
	guard *quorum.Guard
	asks  func(quorum.Op) quorum.Answer
}

// hello asks what the server remembers.
func (v *voter) hello() quorum.GuardState {
	v.Helper()
	answer := v.asks(quorum.Op{Kind: quorum.Hello, Guard: v.guard})
	wantVerdict(v.T, answer, quorum.Mine)
	return *answer.Guard
}

// open opens the server for votes, as redlock bootstrap --force does.
func (v *voter) open() {
	v.Helper()
	state := v.hello()
	wantVerdict(v.T, v.asks(quorum.Op{
		Kind: quorum.Open, Guard: v.guard, Opening: &quorum.Opening{RunID: state.RunID, FirstAsked: state.FirstAsked},
	}), quorum.Mine)
}

// grant takes a key with a token, which it returns.
func (v *voter) grant(key string, ttl time.Duration) uint64 {
	v.Helper()
	answer := v.asks(quorum.Op{
		Kind: quorum.Acquire, Key: key, Value: "me", TTL: ttl, TokenHint: 1, MaxTTL: ttl, Guard: v.guard,
	})
	wantVerdict(v.T, answer, quorum.Mine)
	return answer.Token
}

// A restarter restarts a server on which somebody holds the lock "held".
type restarter struct {
	voter
	server   *redisserver.Server
	proxy    *faultproxy.Proxy // between the restart and the server
	plain    *redis.Client
	snapshot string // the server's file
	token    uint64 // of the lock
	restart  *redisnode.Restart
}

// longEnough is a MaxTTL that no test outlasts.
const longEnough = 5 * time.Minute

// snapshots makes a server save its data when it stops, but not before.
var snapshots = redisserver.WithConfig("--save", "3600", "1", "--repl-diskless-sync-delay", "0")

func newRestarter(t *testing.T, maxTTL time.Duration, opts ...redisserver.Option) *restarter {
	r := &restarter{server: quorumtest.RedisServer(t, opts...)}
	r.voter = voter{t, &quorum.Guard{MaxTTL: maxTTL, Size: 1}, func(op quorum.Op) quorum.Answer { // on a new connection
		return ask(t, open(t, &redis.Options{Addr: r.server.Addr()}), patience, op)
	}}
	r.plain = plainClient(t, &redis.Options{Addr: r.server.Addr(), MaxRetries: -1})
	config, err := r.plain.ConfigGet(t.Context(), "dir").Result()
	must(t, err)
	r.snapshot = filepath.Join(config["dir"], "dump.rdb")
	r.open()
	r.token = r.grant("held", r.guard.MaxTTL)
	r.proxy = behind(t, r.server)
	r.restart = open(t, &redis.Options{Addr: r.proxy.Addr()}).Restart(clock.Drift{Rate: clock.DefaultRate})
	return r
}

func (r *restarter) stop() {
	r.Helper()
	must(r.T, r.restart.Stop(r.Context()))
}

// start starts the server, which may still be about to end.
func (r *restarter) start() {
	r.Helper()
	for r.server.Alive() {
		<-time.After(time.Millisecond)
	}
	must(r.T, r.server.Restart(r.Context()))
}

// crash kills the server and starts it again.
func (r *restarter) crash() {
	r.Helper()
	must(r.T, r.server.Kill())
	r.start()
}

func (r *restarter) readSnapshot() []byte {
	r.Helper()
	file, err := os.ReadFile(r.snapshot)
	must(r.T, err)
	return file
}

// replicate makes a server the replica of the one at addr, and waits until it has the lock.
func (r *restarter) replicate(replica *redis.Client, addr string) {
	r.Helper()
	host, port, _ := strings.Cut(addr, ":")
	must(r.T, replica.Do(r.Context(), "REPLICAOF", host, port).Err())
	for !strings.Contains(replica.Info(r.Context(), "replication").Val(), "master_link_status:up") {
		<-time.After(10 * time.Millisecond)
	}
}

func TestAServerVotesAtOnceAfterAPlannedRestart(t *testing.T) {
	log := func(fsync string) redisserver.Option {
		return redisserver.WithConfig("--appendonly", "yes", "--appendfsync", fsync)
	}
	tests := map[string]struct {
		opts      []redisserver.Option
		meanwhile func(r *restarter) // before it is opened
	}{
		"with snapshots":                           {opts: []redisserver.Option{snapshots}},
		"with a log that is synced at once":        {opts: []redisserver.Option{log("always")}},
		"with a log that is synced every second":   {opts: []redisserver.Option{log("everysec")}},
		"with a log that is never synced":          {opts: []redisserver.Option{log("no")}},
		"with a log, and with snapshots":           {opts: []redisserver.Option{log("everysec"), snapshots}},
		"though clients have asked it in between":  {[]redisserver.Option{snapshots}, func(r *restarter) { r.hello() }},
		"though somebody has opened it in between": {[]redisserver.Option{snapshots}, func(r *restarter) { r.open() }},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, tc.opts...)
			r.stop()
			r.start()
			if tc.meanwhile != nil {
				tc.meanwhile(r)
			}
			must(t, r.restart.Open(t.Context()))
			r.wantsAll()
		})
	}
}

// wantsAll checks that the server votes and has forgotten nothing.
func (r *restarter) wantsAll() {
	r.Helper()
	if state := r.hello(); !state.Open || state.Forgot {
		r.Errorf("the server says %+v, want that it votes", state)
	}
	rival := quorum.Op{Kind: quorum.Acquire, Key: "held", Value: "rival", TTL: time.Second, Guard: r.guard}
	wantVerdict(r.T, r.asks(rival), quorum.Other)
	if counter, err := r.plain.Get(r.Context(), "redlock:token:held").Uint64(); counter != r.token {
		r.Errorf("the counter of tokens is %d (%v), want %d", counter, err, r.token)
	}
}

// Redis 7 and later let replicas go on after a restart, for which the server keeps the ID of its data.
func TestAPlannedRestartOfAServerWithAReplica(t *testing.T) {
	t.Parallel()
	r := newRestarter(t, longEnough, snapshots)
	r.replicate(plainClient(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr()}), r.server.Addr())
	r.stop()
	r.start()
	must(t, r.restart.Open(t.Context()))
	r.wantsAll()
}

// The operator's user is that of docs/servers.md.
func TestAPlannedRestartNeedsFewRights(t *testing.T) {
	t.Parallel()
	const rights = "on >secret ~redlock:* -@all +hello +eval +evalsha +time +hmget +hset +hdel +info +config|get "
	for _, right := range []string{"+shutdown", "+client|pause"} {
		r := newRestarter(t, longEnough, snapshots, redisserver.WithConfig(strings.Fields("--user operator "+rights+right)...))
		opts := &redis.Options{Addr: r.server.Addr(), Username: "operator", Password: "secret"}
		r.restart = open(t, opts).Restart(clock.Drift{Rate: clock.DefaultRate})
		if right == "+shutdown" {
			r.stop()
		} else {
			must(t, r.restart.Freeze(t.Context(), time.Minute))
			r.terminate()
		}
		r.start()
		must(t, r.restart.Open(t.Context()))
		r.wantsAll()
	}
}

// All of these servers were stopped with a number, and now they may lack a lock that is held.
func TestAServerThatMayHaveForgottenStaysInQuarantine(t *testing.T) {
	log := redisserver.WithPersistence()
	tests := map[string]struct {
		opts   redisserver.Option
		maxTTL time.Duration // 0 means the default
		broken func(r *restarter)
		why    string
	}{
		"its file is from before": {opts: snapshots, broken: func(r *restarter) {
			must(r.T, r.plain.Save(r.Context()).Err())
			old := r.readSnapshot()
			r.stop()
			must(r.T, os.WriteFile(r.snapshot, old, 0o600))
			r.start()
		}, why: "differs from its data before"},
		"its file is from an earlier planned restart": {opts: snapshots, broken: func(r *restarter) {
			r.stop()
			old := r.readSnapshot()
			r.start()
			must(r.T, r.restart.Open(r.Context()))
			r.grant("forgotten", r.guard.MaxTTL)
			r.stop()
			must(r.T, os.WriteFile(r.snapshot, old, 0o600))
			r.start()
		}, why: "differs from its data before"},
		"it has crashed since its number was accepted": {opts: snapshots, broken: func(r *restarter) {
			r.stop()
			r.start()
			must(r.T, r.restart.Open(r.Context()))
			r.grant("forgotten", r.guard.MaxTTL)
			r.crash()
		}, why: "needs a successful Stop or Freeze"},
		"it has crashed since somebody else opened it": {opts: log, broken: func(r *restarter) {
			r.stop()
			r.start()
			r.open()
			r.grant("forgotten", r.guard.MaxTTL)
			r.crash()
		}, why: "differs from its data before"},
		"it has crashed since its quarantine was over": {opts: snapshots, maxTTL: 200 * time.Millisecond, broken: func(r *restarter) {
			r.stop()
			r.start()
			<-time.After(r.guard.MaxTTL)
			r.open()
			r.grant("forgotten", r.guard.MaxTTL)
			r.crash()
		}, why: "unreachable for"},
		"it was started twice": {opts: snapshots, broken: func(r *restarter) {
			r.stop()
			held := r.proxy.HoldCommand(1, faultproxy.Named("time"), 0) // the first process is seen, and not yet opened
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
			must(r.T, plainClient(r.T, &redis.Options{Addr: replica.Addr()}).Do(r.Context(), "REPLICAOF", "NO", "ONE").Err())
			r.start()
			r.replicate(r.plain, replica.Addr())
			must(r.T, r.plain.Do(r.Context(), "REPLICAOF", "NO", "ONE").Err())
		}, why: "differs from its data before"},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, cmp.Or(tc.maxTTL, longEnough), tc.opts)
			tc.broken(r)
			r.wantsQuarantine(tc.why)
		})
	}
}

// wantsQuarantine checks that the restart does not open the server.
func (r *restarter) wantsQuarantine(why string) {
	r.Helper()
	if err := r.restart.Open(r.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) || !strings.Contains(err.Error(), why) {
		r.Errorf("Open = %v, want that it may have forgotten locks: %s", err, why)
	}
	if state := r.hello(); state.Open {
		r.Errorf("the server votes: %+v", state)
	}
}

// The file is complete only when the server has stopped.
func TestAServerThatCrashesWhileItSaves(t *testing.T) {
	t.Parallel()
	r := newRestarter(t, longEnough, snapshots)
	must(t, r.plain.Save(t.Context()).Err()) // an older file, without a number
	r.grant("forgotten", r.guard.MaxTTL)
	must(t, r.plain.ConfigSet(t.Context(), "rdb-key-save-delay", "60000000").Err()) // a minute for each key
	stopped := make(chan error, 1)
	go func() { stopped <- r.restart.Stop(t.Context()) }()
	for files := []string(nil); len(files) == 0; files, _ = filepath.Glob(filepath.Join(filepath.Dir(r.snapshot), "temp-*.rdb")) {
		<-time.After(time.Millisecond)
	}
	r.crash()
	must(t, <-stopped)
	r.wantsQuarantine("differs from its data before")
}

// Redis removes expired keys while it loads its data. With a clock that is ahead, these may be locks that are held.
func TestAClockThatStepsDuringAPlannedRestart(t *testing.T) {
	tests := map[string]struct {
		step time.Duration
		why  string // "" if the server votes
	}{
		"forward": {time.Minute, "stepped forward by 59"},
		"back":    {-time.Minute, ""},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			library, err := clockshim.Build(t.Context(), dir)
			if errors.Is(err, clockshim.ErrNoCompiler) || errors.Is(err, errors.ErrUnsupported) {
				t.Skip(err)
			}
			must(t, err)
			wall, err := clockshim.NewClock(filepath.Join(dir, "clock"))
			must(t, err)
			defer wall.Close()
			r := newRestarter(t, longEnough, snapshots, redisserver.WithEnv(clockshim.Env(library, wall.Path())...))
			r.stop()
			must(t, wall.Step(tc.step))
			r.start()
			if tc.why != "" {
				r.wantsQuarantine(tc.why)
				return
			}
			must(t, r.restart.Open(t.Context()))
			r.wantsAll()
		})
	}
}

// A platform stops the server and starts it again.
func TestAServerThatSomethingElseRestarts(t *testing.T) {
	tests := map[string]struct {
		opts    redisserver.Option
		freeze  time.Duration
		restart func(r *restarter)
		why     string // "" if the server votes at once
	}{
		"by a signal": {snapshots, time.Minute, func(r *restarter) { r.terminate(); r.start() }, ""},
		"by a command": {snapshots, time.Minute, func(r *restarter) {
			r.needsUnpause()
			_ = r.plain.Shutdown(r.Context())
			r.start()
		}, ""},
		"without time to save":          {snapshots, time.Minute, func(r *restarter) { r.crash() }, "differs from its data before"},
		"with a kill, but with its log": {redisserver.WithPersistence(), time.Minute, func(r *restarter) { r.crash() }, ""},
		"too late": {snapshots, 50 * time.Millisecond, func(r *restarter) {
			r.grant("later", r.guard.MaxTTL) // it waits until the server answers again
			r.terminate()
			r.start()
		}, "not stopped in time"},
		"not at all": {snapshots, 50 * time.Millisecond, func(*restarter) {}, "not stopped in time, and still grants locks"},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, tc.opts)
			must(t, r.restart.Freeze(t.Context(), tc.freeze))
			tc.restart(r)
			err := r.restart.Open(t.Context())
			if tc.why == "" {
				must(t, err)
				r.wantsAll()
			} else if err == nil || !strings.Contains(err.Error(), tc.why) {
				t.Errorf("Open = %v, want %q", err, tc.why)
			}
			if number := r.plain.HGet(t.Context(), "redlock:meta", "forgot").Val(); number != "" && r.hello().Open {
				t.Errorf("the server votes, and keeps the number %q", number)
			}
		})
	}
}

func TestAFreezeThatIsGivenUp(t *testing.T) {
	t.Parallel()
	r := newRestarter(t, longEnough, snapshots)
	r.needsUnpause()
	must(t, r.restart.Freeze(t.Context(), time.Minute))
	r.restart.Thaw(t.Context())
	r.grant("another", r.guard.MaxTTL) // in less than a minute
	if err := r.restart.Open(t.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) {
		t.Errorf("Open = %v, want that there is no number", err)
	}
}

// needsUnpause skips the test where a server that writes nothing cannot be reached by commands.
func (r *restarter) needsUnpause() {
	r.Helper()
	quorumtest.NeedsRedis(r, 6, 2, "CLIENT UNPAUSE")
}

// terminate ends the server as systemd and Kubernetes do.
func (r *restarter) terminate() {
	r.Helper()
	process, err := os.FindProcess(r.server.PID())
	must(r.T, err)
	must(r.T, process.Signal(syscall.SIGTERM))
}

// A server that would forget its locks, or cannot save them, is not stopped.
func TestServersThatArePlannedToRestartButGoOn(t *testing.T) {
	tests := map[string]struct {
		opts  redisserver.Option
		spoil func(r *restarter)
		why   string
	}{
		"it keeps no data": {redisserver.WithConfig(), func(*restarter) {}, "has no persistence"},
		"it does not vote": {snapshots, func(r *restarter) {
			must(r.T, r.plain.HSet(r.Context(), "redlock:meta", "open", "0").Err())
		}, "is in quarantine"},
		"it cannot save its snapshot": {snapshots, func(r *restarter) { must(r.T, os.RemoveAll(filepath.Dir(r.snapshot))) }, "was not stopped"},
		"it cannot save beside its log": {redisserver.WithPersistence(), func(r *restarter) {
			must(r.T, os.RemoveAll(filepath.Dir(r.snapshot)))
		}, "was not stopped"},
		"the user may not stop it": {snapshots, func(r *restarter) {
			must(r.T, r.plain.Do(r.Context(), "ACL", "SETUSER", "default", "-shutdown").Err())
		}, "grant the user +shutdown"},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, tc.opts)
			tc.spoil(r)
			if err := r.restart.Stop(t.Context()); err == nil || !strings.Contains(err.Error(), tc.why) {
				t.Errorf("Stop = %v, want %q", err, tc.why)
			}
			if left := r.plain.HGet(t.Context(), "redlock:meta", "forgot").Val(); left != "" || !r.server.Alive() {
				t.Errorf("the server runs: %v, with the number %q; want that it runs without one", r.server.Alive(), left)
			}
			if err := r.restart.Open(t.Context()); !errors.Is(err, redisnode.ErrMayHaveForgotten) {
				t.Errorf("Open = %v, want that there is no number", err)
			}
		})
	}
}
