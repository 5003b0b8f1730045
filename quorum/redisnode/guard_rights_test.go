package redisnode_test

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A user that lacks a right is told which one, and what works without it, and nothing is left on the server.
func TestMissingRights(t *testing.T) {
	const lock = "+eval +evalsha +time +get +set +pttl +pexpire +del +client +select +ping"
	guarded, numbered := acquire("job"), hinted("job", 5)
	guarded.Guard = &quorum.Guard{MaxTTL: time.Second, Size: 3}
	tests := map[string]struct {
		vote                   quorum.Op
		rights, missing, works string
	}{
		"none, for a guard":             {guarded, lock + " +info +hmget +hset +hdel ~*", "", ""},
		"INFO":                          {guarded, lock + " +hmget +hset +hdel ~*", "+info", "WithGuard(redlock.GuardOff)"},
		"the key that the guard needs":  {guarded, lock + " +info +hmget +hset +hdel ~job*", "~redlock:*", "WithGuard(redlock.GuardOff)"},
		"the commands for that key":     {guarded, lock + " +info ~*", "+hmget +hset +hdel", "WithGuard(redlock.GuardOff)"},
		"writing commands for that key": {guarded, lock + " +info +hmget ~*", "+hmget +hset +hdel", "WithGuard(redlock.GuardOff)"},
		"HDEL, which ends a quarantine": {guarded, lock + " +info +hmget +hset ~*", "+hdel", "WithGuard(redlock.GuardOff)"},
		"TIME":                          {guarded, lock + " -time +info +hmget +hset +hdel ~*", "+time", "no mode works without it"},
		"scripts":                       {guarded, "+info +hmget +hset +hdel +time +client +select +ping ~*", "+eval +evalsha", "no mode works without scripts"},
		"none, for a number":            {numbered, lock + " +hmget +hset ~*", "", ""},
		"the keys that numbers need":    {numbered, lock + " +hmget +hset ~job*", "redlock:*", "WithoutToken"},
		"reading those":                 {numbered, lock + " +hset ~*", "+hmget", "WithoutToken"},
		"writing those":                 {numbered, lock + " +hmget ~*", "+hset", "WithoutToken"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			server, plain, _ := serve(t)
			opts := &redis.Options{Addr: server.Addr()}
			user(strings.Fields(tc.rights)...)(t, plain, opts)
			node := open(t, opts)
			answer := ask(t, node, patience, tc.vote)
			if tc.missing == "" {
				if answer.Verdict != quorum.Quarantined && answer.Token != tc.vote.TokenHint {
					t.Errorf("answer %+v", answer)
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

// Without the right to one of the commands, a server is not drained by half: its clients would go on voting, while the
// next step takes it for drained.
func TestNoServerIsDrainedByHalf(t *testing.T) {
	for _, denied := range []string{"-hdel", "-hset"} {
		t.Run(denied, func(t *testing.T) {
			server := quorumtest.LockNodes(t, 1)[0]
			plain := plainClient(t, &redis.Options{Addr: server.Addr()})
			must(t, plain.Do(t.Context(), quorumtest.SetUser("alice", "on", ">secret", "~*", "&*", "+@all", denied)...).Err())
			operator := open(t, &redis.Options{Addr: server.Addr(), Username: "alice", Password: "secret"}).Reconfigure("three more")
			defer func() { must(t, operator.Close()) }()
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

// Some providers rename INFO or forbid it. The advice says so, whether the server is greeted on a new connection or on
// one that was opened without the guard.
func TestServerWithoutInfo(t *testing.T) {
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

// Without HDEL, a quarantine could never end.
func TestServerWithoutHDEL(t *testing.T) {
	addr := quorumtest.RedisServer(t, redisserver.WithConfig("--rename-command", "HDEL", "HIDDEN")).Addr()
	hello := quorum.Op{Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: time.Second, Size: 3}}
	answer := ask(t, open(t, &redis.Options{Addr: addr}), patience, hello)
	wantError(t, answer, "ERR", true, "HDEL")
	wantError(t, answer, "ERR", true, "WithGuard(redlock.GuardOff)")
}

// Where an asker's connection outlives its server, as behind some proxies, the server itself looks with each vote which
// run it is: the run that the asker names is then not taken on trust.
func TestRunIsLookedForWithEachVote(t *testing.T) {
	server := quorumtest.RedisServer(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	must(t, plain.HSet(t.Context(), "redlock:meta", "open", "of-another-life").Err())
	const unknown = -4
	for flag, refused := range map[string]bool{"g": false, "i": true} {
		reply, err := plain.Eval(t.Context(), redisnode.BatchSource, []string{"job" + flag},
			"00/", "me", "acquire", "---"+flag, "1000", "0", "0", "of-another-life").Result()
		must(t, err)
		if list, is := reply.([]any); is != refused || is && list[2] != int64(unknown) {
			t.Errorf("a vote with %s in the name of a run that is over = %v, refused: %v", flag, reply, refused)
		}
	}
	node := open(t, &redis.Options{Addr: server.Addr()})
	vote := acquire("job")
	vote.Guard = &quorum.Guard{MaxTTL: time.Second, Size: 3, EachVote: true}
	wantVerdict(t, ask(t, node, patience, vote), quorum.Quarantined)
}

// Who looks at a new server alone, in a fleet of three, does not make it a fleet of one, which would lock the others out.
func TestOnlookersLeaveNoMark(t *testing.T) {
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
		t.Errorf("MaxTTL = %v, and only an onlooker has said more than a second", s.MaxTTL)
	}
	wantError(t, greet(1, time.Second, true), "FLEET", true, "one of 3 nodes")
}
