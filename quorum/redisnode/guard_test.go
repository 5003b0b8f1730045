package redisnode_test

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// If the Redis user lacks a permission, the error names the permission, and also the option (if any) with which the library
// works without that permission. The failed operation leaves no key on the server.
func TestACL_ErrorNamesMissingPermission(t *testing.T) {
	t.Parallel()
	const lock = "+eval +evalsha +time +get +set +pttl +pexpire +del +client +select +ping"
	guarded, numbered := acquire("job"), hinted("job", 5)
	guarded.Guard = &quorum.Guard{MaxTTL: time.Second, Size: 3}
	tests := map[string]struct {
		vote                   quorum.Op
		rights, missing, works string
	}{
		"guard: nothing is missing":       {guarded, lock + " +info +hmget +hset +hdel ~*", "", ""},
		"INFO":                            {guarded, lock + " +hmget +hset +hdel ~*", "+info", "WithGuard(redlock.GuardOff)"},
		"guard: the metadata key":         {guarded, lock + " +info +hmget +hset +hdel ~job*", "~redlock:*", "WithGuard(redlock.GuardOff)"},
		"guard: all hash commands":        {guarded, lock + " +info ~*", "+hmget +hset +hdel", "WithGuard(redlock.GuardOff)"},
		"guard: hash commands that write": {guarded, lock + " +info +hmget ~*", "+hmget +hset +hdel", "WithGuard(redlock.GuardOff)"},
		"HDEL, which ends a quarantine":   {guarded, lock + " +info +hmget +hset ~*", "+hdel", "WithGuard(redlock.GuardOff)"},
		"TIME":                            {guarded, lock + " -time +info +hmget +hset +hdel ~*", "+time", "no mode works without it"},
		"scripts":                         {guarded, "+info +hmget +hset +hdel +time +client +select +ping ~*", "+eval +evalsha", "no mode works without scripts"},
		"token: nothing is missing":       {numbered, lock + " +hmget +hset ~*", "", ""},
		"token: the counter keys":         {numbered, lock + " +hmget +hset ~job*", "redlock:*", "WithoutToken"},
		"token: HMGET":                    {numbered, lock + " +hset ~*", "+hmget", "WithoutToken"},
		"token: HSET":                     {numbered, lock + " +hmget ~*", "+hset", "WithoutToken"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			server, plain, _ := serve(t)
			opts := &redis.Options{Addr: server.Addr()}
			aclUser(strings.Fields(tc.rights)...)(t, plain, opts)
			node := open(t, opts)
			answer := ask(t, node, patience, tc.vote)
			if tc.missing == "" {
				if answer.Verdict != quorum.Quarantined && answer.Token != tc.vote.TokenHint {
					t.Errorf("answer = %+v, want a quarantine or the requested token", answer)
				}
				return
			}
			wantError(t, answer, "NOPERM", true, tc.missing)
			wantError(t, answer, "NOPERM", true, tc.works)
			if n := plain.DBSize(t.Context()).Val(); n != 0 {
				t.Errorf("%d keys are left", n)
			}
			if tc.vote.TokenHint == 0 {
				return
			}
			wantVerdict(t, ask(t, node, patience, acquire("job")), quorum.Mine)
			wantVerdict(t, ask(t, node, patience, handOver("job", 5)), quorum.Failed)
			if value := plain.Get(t.Context(), "job").Val(); value != acquire("job").Value {
				t.Errorf("the key holds %q after a hand-over that failed", value)
			}
		})
	}
}

// If the user lacks one of the commands that Drain needs, Drain must change nothing. A half-drained server would keep
// granting locks while the next step of the reconfiguration assumes that it is drained.
func TestDrain_ChangesNothingWhenPermissionIsMissing(t *testing.T) {
	t.Parallel()
	for _, denied := range []string{"-hdel", "-hset"} {
		t.Run(denied, func(t *testing.T) {
			server := quorumtest.LockNodes(t, 1)[0]
			plain := plainClient(t, &redis.Options{Addr: server.Addr()})
			testkit.Must(t, plain.Do(t.Context(), quorumtest.SetUser("alice", "on", ">secret", "~*", "&*", "+@all", denied)...).Err())
			operator := open(t, &redis.Options{Addr: server.Addr(), Username: "alice", Password: "secret"}).Reconfigure("three more")
			defer func() { testkit.Must(t, operator.Close()) }()
			for range 2 {
				if state, err := operator.Drain(t.Context()); err == nil {
					t.Errorf("the server is %+v, want an error", state)
				}
			}
			state, err := operator.Inspect(t.Context())
			if err != nil || state.Phase != redisnode.ReconfigureNotStarted {
				t.Errorf("the server is %+v, %v, want that the move has not started", state, err)
			}
		})
	}
}

// Some Redis providers rename or forbid INFO, which the restart guard needs. The error must say that INFO is unavailable,
// both on a new connection and on a connection that was first used without the restart guard.
func TestGuard_ExplainsUnavailableInfoCommand(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		config       []string
		code, advice string
	}{
		"renamed":   {[]string{"--rename-command", "INFO", "HIDDEN"}, "ERR", "provides the command INFO"},
		"forbidden": {[]string{"--user", "default", "on", "nopass", "~*", "+@all", "-info"}, "NOPERM", "+info"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			addr := quorumtest.RedisServer(t, redisserver.WithConfig(tc.config...)).Addr()
			hello := quorum.Op{Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: time.Second, Size: 3}}
			greeting, connected := open(t, &redis.Options{Addr: addr}), open(t, &redis.Options{Addr: addr})
			wantVerdict(t, ask(t, connected, patience, acquire("job")), quorum.Mine)
			for _, node := range []*redisnode.Node{greeting, connected} {
				answer := ask(t, node, patience, hello)
				wantError(t, answer, tc.code, true, tc.advice)
				wantError(t, answer, tc.code, true, "WithGuard(redlock.GuardOff)")
			}
		})
	}
}

// The restart guard ends a quarantine with HDEL. On a server without that command, a quarantine could never end, so the
// guard must report an error from the start.
func TestGuard_ReportsPermanentErrorIfServerLacksHDEL(t *testing.T) {
	t.Parallel()
	addr := quorumtest.RedisServer(t, redisserver.WithConfig("--rename-command", "HDEL", "HIDDEN")).Addr()
	hello := quorum.Op{Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: time.Second, Size: 3}}
	answer := ask(t, open(t, &redis.Options{Addr: addr}), patience, hello)
	wantError(t, answer, "ERR", true, "HDEL")
	wantError(t, answer, "ERR", true, "WithGuard(redlock.GuardOff)")
}

// Behind some proxies, a client's connection survives a restart of the server, so the run_id that the client read when it
// connected can be stale. By default (script option g), the script trusts the run_id that the client sends. With
// Guard.EachVote (script option i), the script reads the server's current run_id for every vote, and so detects the restart.
func TestGuard_EachVoteDetectsRestartBehindProxy(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	testkit.Must(t, plain.HSet(t.Context(), "redlock:meta", "open", "of-another-life").Err())
	const unknown = -4
	for flag, refused := range map[string]bool{"g": false, "i": true} {
		reply, err := plain.Eval(t.Context(), redisnode.BatchSource, []string{"job" + flag},
			"00/", "me", "acquire", "---"+flag, "1000", "0", "0", "of-another-life").Result()
		testkit.Must(t, err)
		if list, is := reply.([]any); is != refused || is && list[2] != int64(unknown) {
			t.Errorf("a vote with option %s and a stale run_id = %v, want refused: %v", flag, reply, refused)
		}
	}
	node := open(t, &redis.Options{Addr: server.Addr()})
	vote := acquire("job")
	vote.Guard = &quorum.Guard{MaxTTL: time.Second, Size: 3, EachVote: true}
	wantVerdict(t, ask(t, node, patience, vote), quorum.Quarantined)
}

// A read-only observer is configured with a single new server, which really belongs to a fleet of three. The observer must
// not store its own fleet size or MaxTTL on the server. If it stored a size of one, the server would reject the real
// clients, which declare a size of three.
func TestObserveOnly_DoesNotStoreItsNodeCountOrMaxTTLOnServer(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	greet := func(size int, longest time.Duration, looks bool) quorum.Answer {
		node := open(t, &redis.Options{Addr: server.Addr()})
		if looks {
			node.ObserveOnly()
		}
		return ask(t, node, patience, quorum.Op{Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: longest, Size: size}})
	}
	wantVerdict(t, greet(1, time.Hour, true), quorum.Mine)
	answer := greet(3, time.Second, false)
	wantVerdict(t, answer, quorum.Mine)
	if s := answer.Guard; s != nil && s.MaxTTL != time.Second {
		t.Errorf("MaxTTL = %v, want 1s: only the observer asked for more", s.MaxTTL)
	}
	wantError(t, greet(1, time.Second, true), "FLEET", true, "one of 3 nodes")
}

// greeter returns a function that sends an operation to a server on a new connection.
func greeter(t *testing.T, server *redisserver.Server) func(observer bool, op quorum.Op) quorum.GuardState {
	return func(observer bool, op quorum.Op) quorum.GuardState {
		t.Helper()
		node := open(t, &redis.Options{Addr: server.Addr()})
		if observer {
			node.ObserveOnly()
		}
		answer := ask(t, node, patience, op)
		if answer.Guard == nil {
			t.Fatalf("%v: %+v, want a guard state", op.Kind, answer)
		}
		return *answer.Guard
	}
}

func TestGuardScript_OpensExactlyIfMayOpen(t *testing.T) {
	t.Parallel()
	const maxTTL, age = time.Minute, time.Hour
	server := quorumtest.RedisServer(t)
	send, plain := greeter(t, server), plainClient(t, &redis.Options{Addr: server.Addr()})
	guard := &quorum.Guard{MaxTTL: maxTTL, Size: 1}
	state := send(false, quorum.Op{Kind: quorum.Hello, Guard: guard})
	process := rules.Process{Run: state.RunID, FirstAsked: state.FirstAsked - age, Now: state.FirstAsked, MaxTTL: maxTTL}
	for _, observer := range []bool{false, true} {
		for _, proof := range []rules.Proof{{Run: process.Run}, {Run: "another"}, {Run: process.Run, FirstAsked: time.Second}} {
			proof.FirstAsked += process.FirstAsked
			for _, proof.Wait = range []time.Duration{0, maxTTL / 2, maxTTL, 2 * age} {
				testkit.Must(t, plain.HSet(t.Context(), "redlock:meta", "open", "0", "born", process.FirstAsked.Microseconds()).Err())
				opening := &quorum.Opening{RunID: proof.Run, FirstAsked: proof.FirstAsked, Wait: proof.Wait}
				got := send(observer, quorum.Op{Kind: quorum.Open, Guard: guard, Opening: opening}).Open
				if want := rules.MayOpen(observer, process, proof); got != want {
					t.Errorf("observer %v with %+v: the server is open: %v, want %v", observer, proof, got, want)
				}
			}
		}
	}
}

func TestTrustPersistence_IsDecidedByFirstLockClient(t *testing.T) {
	t.Parallel()
	type client struct{ observes, trusts bool }
	var (
		trusting, wary                 = client{trusts: true}, client{}
		trustingObserver, waryObserver = client{observes: true, trusts: true}, client{observes: true}
		appendOnly                     = redisserver.WithPersistence()
	)
	for name, tc := range map[string]struct {
		config redisserver.Option
		// runs has the clients that connect after each restart, in order.
		runs [][]client
		open bool
	}{
		"a trusting client":                  {appendOnly, [][]client{{trusting}}, true},
		"without an append-only file":        {snapshots, [][]client{{trusting}}, false},
		"an observer, without that file":     {snapshots, [][]client{{waryObserver, trusting}}, false},
		"an observer does not open":          {appendOnly, [][]client{{trustingObserver}}, false},
		"an observer does not open for wary": {appendOnly, [][]client{{trustingObserver, wary}}, false},
		"an observer imposes no quarantine":  {appendOnly, [][]client{{waryObserver, trusting}}, true},
		"an observer between two restarts":   {appendOnly, [][]client{{waryObserver}, {trusting}}, true},
		"a wary client has decided":          {appendOnly, [][]client{{waryObserver, wary, trusting}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarter(t, longEnough, tc.config)
			var state quorum.GuardState
			for _, clients := range tc.runs {
				testkit.Must(t, r.plain.Save(t.Context()).Err())
				r.crash()
				for _, c := range clients {
					guard := &quorum.Guard{MaxTTL: longEnough, Size: 1, Trust: c.trusts}
					state = greeter(t, r.server)(c.observes, quorum.Op{Kind: quorum.Hello, Guard: guard})
				}
			}
			if state.Open != tc.open {
				t.Errorf("the server is open: %v, want %v", state.Open, tc.open)
			}
		})
	}
}

func TestTrialLock_StoresNoMaxTTL(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	trial := quorum.Op{Kind: quorum.Acquire, Key: "trial", Value: "me", TTL: time.Millisecond, TokenHint: 1, MaxTTL: time.Millisecond}
	wantVerdict(t, ask(t, open(t, &redis.Options{Addr: server.Addr()}), patience, trial), quorum.Mine)
	if state := greeter(t, server)(true, quorum.Op{Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: time.Hour, Size: 1}}); state.MaxTTL != 0 {
		t.Errorf("the server has stored a MaxTTL of %v, want none", state.MaxTTL)
	}
}
