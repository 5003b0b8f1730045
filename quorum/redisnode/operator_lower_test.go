package redisnode_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A lowerer lowers the MaxTTL that a server has stored, from the value in the field long to shortTTL.
type lowerer struct {
	voter
	long  time.Duration
	plain *redis.Client
	steps *redisnode.Lowering
	begun time.Time // when the lowering began, by the server's clock
}

const (
	longTTL  = time.Second
	shortTTL = 100 * time.Millisecond
)

func newLowerer(t *testing.T, long time.Duration) *lowerer {
	opts := &redis.Options{Addr: quorumtest.RedisServer(t).Addr()}
	l := &lowerer{long: long, plain: plainClient(t, opts)}
	node := open(t, opts)
	l.voter = voter{t, &quorum.Guard{MaxTTL: shortTTL, Size: 1}, func(op quorum.Op) quorum.Answer {
		answer := ask(t, node, patience, op)
		for try := 0; !answer.Answered() && try < 10; try++ { // a closed connection is noticed only when a request fails on it
			answer = ask(t, node, patience, op)
		}
		return answer
	}}
	l.open()
	l.grant("long", long)
	l.steps = open(t, opts).Lower(shortTTL)
	t.Cleanup(func() { testkit.Must(t, l.steps.Close()) })
	return l
}

// finish tries to complete the lowering, and returns the server's MaxTTL afterwards.
func (l *lowerer) finish() time.Duration {
	l.Helper()
	state, err := l.steps.Finish(l.Context(), l.long)
	testkit.Must(l.T, err)
	return state.MaxTTL
}

// begin starts the lowering.
func (l *lowerer) begin() {
	l.Helper()
	state, err := l.steps.Begin(l.Context())
	testkit.Must(l.T, err)
	if !state.Begun {
		l.Errorf("Begin = %+v, want that it has begun", state)
	}
	l.begun = l.now()
}

// awaitEnd waits until a lock with the longer TTL would have ended, by the server's clock.
func (l *lowerer) awaitEnd() {
	l.Helper()
	testkit.Eventually(l, "longTTL has passed on the server", func() bool { return l.now().Sub(l.begun) > longTTL })
}

func (l *lowerer) now() time.Time {
	l.Helper()
	now, err := l.plain.Time(l.Context()).Result()
	testkit.Must(l.T, err)
	return now
}

func TestLower_ReducesMaxTTLOnlyIfNoClientNeedsIt(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		long  time.Duration
		spoil func(l *lowerer) // runs after the lowering has begun
		want  time.Duration
	}{
		"no client is connected":         {longTTL, func(*lowerer) {}, shortTTL},
		"a client uses the lower MaxTTL": {longTTL, func(l *lowerer) { l.grant("another", shortTTL) }, shortTTL},
		"a client uses a higher MaxTTL": {longTTL, func(l *lowerer) {
			l.guard = &quorum.Guard{MaxTTL: 2 * shortTTL, Size: 1}
			l.grant("another", shortTTL)
		}, longTTL},
		"a lock with a longer TTL may still be held": {time.Hour, func(*lowerer) {}, time.Hour},
		"the server is in quarantine": {longTTL, func(l *lowerer) {
			testkit.Must(l.T, l.plain.HSet(l.Context(), "redlock:meta", "open", "0").Err())
		}, longTTL},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLowerer(t, tc.long)
			l.begin()
			tc.spoil(l)
			l.awaitEnd()
			if got := l.finish(); got != tc.want {
				t.Errorf("longest TTL %v, want %v", got, tc.want)
			}
		})
	}
}

// After MaxTTL is lowered, fencing tokens still increase, even for a key whose counter has expired. When a client that is
// still configured with the old MaxTTL reconnects, the server's stored MaxTTL goes back up to the old value.
func TestLowerMaxTTL_KeepsTokensIncreasingAndIsRevertedByClientWithOldMaxTTL(t *testing.T) {
	t.Parallel()
	l := newLowerer(t, longTTL)
	last := l.grant("job", shortTTL)
	l.begin()
	l.awaitEnd()
	if got := l.finish(); got != shortTTL {
		t.Fatalf("longest TTL %v, want %v", got, shortTTL)
	}
	testkit.Must(t, l.plain.Del(t.Context(), "job", "redlock:token:job").Err())
	if next := l.grant("job", shortTTL); next <= last {
		t.Errorf("token %d follows token %d, want a greater one", next, last)
	}
	if state := l.hello(); state.MaxTTL != shortTTL || state.Lowered != shortTTL || !state.Open {
		t.Errorf("the server says %+v, want the lower TTL", state)
	}
	l.guard = &quorum.Guard{MaxTTL: longTTL, Size: 1} // simulates a client that still runs with the old MaxTTL
	l.grant("another", shortTTL)
	testkit.Must(t, l.plain.Do(t.Context(), "CLIENT", "KILL", "TYPE", "normal").Err())
	l.grant("a third", shortTTL)
	if state := l.hello(); state.MaxTTL != longTTL || state.Lowered != shortTTL {
		t.Errorf("the server says %+v, want the longer TTL, and that it was lowered", state)
	}
}

// The test reads the ACL user from docs/servers.md, and the extra permission from the reference.
func TestLowerMaxTTL_WorksWithDocumentedPermissions(t *testing.T) {
	t.Parallel()
	const extra = "+client|kill"
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "servers.md"))
	testkit.Must(t, err)
	_, user, _ := strings.Cut(string(page), "\nACL SETUSER ")
	user, _, found := strings.Cut(user, "```")
	permissions, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "permissions.md"))
	testkit.Must(t, err)
	if !found || !strings.Contains(strings.ReplaceAll(string(permissions), `\|`, "|"), "| `redlock lower-ttl` | `"+extra+"` |") {
		t.Fatalf("docs/servers.md has no user, or docs/reference/permissions.md does not list %s", extra)
	}
	var rules []any
	for word := range strings.FieldsSeq(user) {
		rules = append(rules, word)
	}
	l := newLowerer(t, longTTL)
	testkit.Must(t, l.plain.Do(t.Context(), quorumtest.SetUser(rules...)...).Err())
	opts := l.plain.Options()
	admin := l.steps
	l.steps = open(t, &redis.Options{Addr: opts.Addr, Username: "locker", Password: "PASSWORD"}).Lower(shortTTL)
	defer func() {
		testkit.Must(t, l.steps.Close())
		l.steps = admin
	}()
	if state, err := l.steps.Begin(t.Context()); err == nil || !strings.Contains(err.Error(), "grant the user +client") {
		t.Errorf("without %s, Begin = %+v, %v; want an error that names the permission", extra, state, err)
	}
	if state, err := l.steps.Inspect(t.Context()); err != nil || state.Begun {
		t.Errorf("Inspect = %+v, %v; want nothing changed", state, err)
	}
	testkit.Must(t, l.plain.Do(t.Context(), "ACL", "SETUSER", "locker", extra).Err())
	l.begin()
	l.awaitEnd()
	if got := l.finish(); got != shortTTL {
		t.Errorf("longest TTL %v, want %v", got, shortTTL)
	}
}

// Lowering MaxTTL closes all client connections with CLIENT KILL, so that each client reconnects and reports its MaxTTL
// again. If the Redis user may not run that command, the lowering must fail, because a client with a longer TTL could go
// unnoticed.
func TestLowerMaxTTL_FailsWithoutPermissionToCloseConnections(t *testing.T) {
	t.Parallel()
	l := newLowerer(t, longTTL)
	testkit.Must(t, l.plain.Do(t.Context(), "ACL", "SETUSER", "alice", "on", ">secret", "~*", "+@all", "-client").Err())
	opts := l.plain.Options()
	steps := open(t, &redis.Options{Addr: opts.Addr, Username: "alice", Password: "secret"}).Lower(shortTTL)
	defer steps.Close()
	if state, err := steps.Begin(t.Context()); err == nil {
		t.Errorf("Begin = %+v, want an error", state)
	}
	l.begin()
	l.awaitEnd()
	if state, err := steps.Finish(t.Context(), longTTL); err == nil {
		t.Errorf("Finish = %+v, want an error", state)
	}
	if state, err := steps.Inspect(t.Context()); err != nil || state.MaxTTL != longTTL {
		t.Errorf("Inspect = %+v, %v; want nothing changed", state, err)
	}
}
