package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// mustLock claims a key that nobody has claimed. It may have to wait for a node that still carries out the release of an
// earlier claim.
func mustLock(t *testing.T, c *stampede.Cache[string], key string) *stampede.Claim[string] {
	t.Helper()
	decision, claim, err := c.Lock(t.Context(), key, time.Minute)
	if decision != stampede.ToLoad || err != nil {
		t.Fatalf("Lock(%q) = %v, %v; want LOAD", key, decision, err)
	}
	return claim
}

// The data server refuses the value of a late loader, whatever has happened since its claim. So it overwrites no newer
// value, and brings back no invalidated one.
func TestLateLoadersAreRefused(t *testing.T) {
	s := newTestEnv(t)
	c, other, client := s.cache(), s.cache(), s.client()
	tests := map[string]func(key string, late *stampede.Claim[string]) error{
		"the key was invalidated": func(key string, _ *stampede.Claim[string]) error { return other.Invalidate(t.Context(), key) },
		"there is a newer value":  func(key string, _ *stampede.Claim[string]) error { return other.Put(t.Context(), key, "new", 0) },
		"its claim has expired": func(key string, _ *stampede.Claim[string]) error {
			return client.Del(t.Context(), "rl:{"+key+"}:l").Err()
		},
		"somebody else has claimed": func(key string, late *stampede.Claim[string]) error {
			return client.Set(t.Context(), "rl:{"+key+"}:l", fmt.Sprintf("%d-other", late.Token()+1), time.Second).Err()
		},
	}
	for name, happen := range tests {
		t.Run(name, func(t *testing.T) {
			late := mustLock(t, c, name)
			must(t, happen(name, late))
			before, _, _ := other.Get(t.Context(), name)
			if err := late.Set(t.Context(), "old", time.Minute); !errors.Is(err, stampede.ErrFenced) {
				t.Errorf("Set = %v, want ErrFenced", err)
			}
			if got, _, err := other.Get(t.Context(), name); got.Value != before.Value || err != nil {
				t.Errorf("then the value is %q, %v; want %q", got.Value, err, before.Value)
			}
		})
	}
}

// A loader loses its lease while it runs.
func TestALostLeaseEndsTheLoad(t *testing.T) {
	s := newTestEnv(t)
	var fenced atomic.Int64
	hooks := stampede.Hooks{Fenced: func(stampede.FencedEvent) { fenced.Add(1) }}
	c := s.cache(stampede.WithLockTTL(300*time.Millisecond), stampede.WithHooks(hooks))
	begun, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, _ = c.GetOrLoad(t.Context(), "k", func(ctx context.Context, _ *stampede.Load) (string, error) {
			if isClosed(begun) {
				return "again", nil
			}
			close(begun)
			<-ctx.Done()
			ended <- context.Cause(ctx)
			return "late", nil
		})
	}()
	<-begun
	for _, node := range s.nodes {
		node.Pause()
	}
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "lost") {
		t.Errorf("cause = %v, want that the lease was lost", err)
	}
	for _, node := range s.nodes {
		node.Resume()
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestTheGuidesScenario(t *testing.T) {
	s := newTestEnv(t)
	one, two := s.cache(), s.cache()
	claim := mustLock(t, one, "user:1234")
	if d, _, err := two.Lock(t.Context(), "user:1234", 0); d != stampede.ToWait || err != nil {
		t.Errorf("second Lock = %v, %v; want WAIT", d, err)
	}
	blocked := make(chan stampede.Decision, 1)
	go func() {
		d, _, err := two.Lock(t.Context(), "user:1234", 10*time.Second)
		if err != nil {
			t.Errorf("blocking Lock: %v", err)
		}
		blocked <- d
	}()
	awaitListener(t, s, "rl:{user:1234}:n")
	must(t, claim.Set(t.Context(), "John Doe, age 30", time.Minute))
	if d := <-blocked; d != stampede.ToWait {
		t.Errorf("blocking Lock = %v, want WAIT once there is a value", d)
	}
	if got, ok, err := two.Get(t.Context(), "user:1234"); !ok || got.Value != "John Doe, age 30" {
		t.Errorf("Get = %+v, %v, %v", got, ok, err)
	}
	if err := claim.Set(t.Context(), "again", 0); !errors.Is(err, stampede.ErrFenced) {
		t.Errorf("second Set = %v, want ErrFenced", err)
	}
}

func TestLockWaitsNoLongerThanItsLimit(t *testing.T) {
	s := newTestEnv(t)
	claim := mustLock(t, s.cache(), "k")
	other := s.cache()
	if d, _, err := other.Lock(t.Context(), "k", 30*time.Millisecond); d != stampede.ToWait || err != nil {
		t.Errorf("Lock = %v, %v; want WAIT", d, err)
	}
	errs := make(chan error, 1)
	go func() {
		_, _, err := other.Lock(t.Context(), "k", time.Minute)
		errs <- err
	}()
	awaitListener(t, s, "rl:{k}:n")
	must(t, claim.Fail(t.Context(), errors.New("boom")))
	if err := <-errs; err == nil || !strings.Contains(err.Error(), "boom") {
		t.Errorf("who waited got %v, want boom", err)
	}
	next := mustLock(t, other, "k")
	must(t, next.Fail(t.Context(), stampede.ErrNotFound))
	must(t, next.Fail(t.Context(), nil))
	s.checkTTLs()
}

// Work that goes on with the context of a claim sees it cancelled once the claim has ended.
func TestTheContextOfAnEndedClaimIsCancelled(t *testing.T) {
	c := newTestEnv(t).cache()
	claim := mustLock(t, c, "k")
	ctx := claim.Context()
	must(t, claim.Set(t.Context(), "v", 0))
	if _, err := c.GetOrLoad(ctx, "other", new(source).load); !errors.Is(err, context.Canceled) {
		t.Errorf("GetOrLoad = %v, want context.Canceled", err)
	}
}

// A claim that its owner does not end lasts as long as the load timeout.
func TestAnAbandonedClaimExpires(t *testing.T) {
	s := newTestEnv(t)
	c := s.cache(stampede.WithLoadTimeout(50 * time.Millisecond))
	claim := mustLock(t, c, "k")
	<-claim.Context().Done()
	if err := context.Cause(claim.Context()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("cause = %v, want the timeout", err)
	}
	next, err := (*stampede.Claim[string])(nil), error(nil)
	await(t, "it is free", func() bool {
		var d stampede.Decision
		d, next, err = s.cache().Lock(t.Context(), "k", 0)
		return err == nil && d == stampede.ToLoad
	})
	must(t, next.Set(t.Context(), "v", 0))
}

func TestLoadTimeout(t *testing.T) {
	s := newTestEnv(t)
	c := s.cache(stampede.WithLoadTimeout(30 * time.Millisecond))
	goOn := make(chan struct{})
	defer close(goOn)
	_, err := c.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) { <-goOn; return "late", nil })
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error = %v, want DeadlineExceeded", err)
	}
	want(t, s.cache(), &source{}, "k", "v1")
}

// Values are stored even if the user may not publish.
func TestWithoutTheRightToPublish(t *testing.T) {
	s := newTestEnv(t)
	admin := s.client()
	must(t, admin.Do(t.Context(), "ACL", "SETUSER", "mute", "on", "nopass", "~*", "+@all", "resetchannels").Err())
	mute := redis.NewClient(&redis.Options{Addr: s.data.Addr(), Username: "mute", Password: "x"})
	t.Cleanup(func() { mute.Close() })
	c := cacheOn(t, mute, s.locker())
	src := &source{}
	want(t, c, src, "k", "v1")
	want(t, s.cache(), src, "k", "v1")
	must(t, c.Invalidate(t.Context(), "k"))
	want(t, c, src, "k", "v2")
}

// A hit takes two commands in one round trip, and no lock node is asked.
func TestAHitTakesOneRoundTrip(t *testing.T) {
	s := newTestEnv(t)
	client, trips, src := s.client(), &roundTripCounter{}, &source{}
	client.AddHook(trips)
	c := cacheOn(t, client, s.locker())
	must(t, s.cache().Put(t.Context(), "k", "v", time.Hour))
	for _, node := range s.nodes {
		node.Cut()
	}
	want(t, c, src, "k", "v") // opens the connection
	const hits = 100
	before, commands := trips.n.Load(), trips.commands.Load()
	for range hits {
		want(t, c, src, "k", "v")
	}
	if n, sent := trips.n.Load()-before, trips.commands.Load()-commands; n != hits || sent != 2*hits {
		t.Errorf("%d commands in %d round trips for %d hits", sent, n, hits)
	}
}

// A foreign value under a key is replaced. If it has another type, the error names the key.
func TestForeignValues(t *testing.T) {
	s := newTestEnv(t)
	c, client := s.cache(), s.client()
	for i, text := range []string{"", "x", "shorter than a header", strings.Repeat("\x00", 64), "\x01\x00" + strings.Repeat("\x00", 32) + "{no json"} {
		key := fmt.Sprint("k", i)
		must(t, client.Set(t.Context(), "rl:{"+key+"}:v", text, time.Minute).Err())
		want(t, c, &source{}, key, "v1")
	}
	must(t, client.LPush(t.Context(), "rl:{list}:v", "a").Err())
	if _, _, err := c.Get(t.Context(), "list"); err == nil || !strings.Contains(err.Error(), "WRONGTYPE") || !strings.Contains(err.Error(), `"list"`) {
		t.Errorf("Get of a list = %v, want its key and WRONGTYPE", err)
	}
}

func TestHooks(t *testing.T) {
	s := newTestEnv(t)
	told := make(chan string, 100)
	c := s.cache(stampede.WithHooks(stampede.Hooks{
		Hit:      func(e stampede.HitEvent) { told <- "hit " + e.Key },
		Wait:     func(e stampede.WaitEvent) { told <- "wait " + e.Key },
		Load:     func(e stampede.LoadEvent) { told <- fmt.Sprint("load ", e.Key, " ", e.Err) },
		Takeover: func(e stampede.TakeoverEvent) { told <- "takeover " + e.Key },
		Error:    func(e stampede.ErrorEvent) { told <- fmt.Sprint("error ", e.Key, " ", e.Op, " ", e.Err) },
		Fenced:   func(e stampede.FencedEvent) { told <- "fenced " + e.Key },
	}))
	heard := func(wants ...string) {
		t.Helper()
		for _, want := range wants {
			if got := <-told; got != want {
				t.Errorf("told %q, want %q", got, want)
			}
		}
	}
	src := &source{}
	want(t, c, src, "k", "v1")
	heard("load k <nil>")
	want(t, c, src, "k", "v1")
	heard("hit k")
	_, _ = c.GetOrLoad(t.Context(), "bad", func(context.Context, *stampede.Load) (string, error) { return "", errors.New("boom") })
	heard("load bad boom", "error bad load boom")
	claim := mustLock(t, s.cache(), "other")
	done := make(chan struct{})
	go func() { defer close(done); want(t, c, src, "other", "v2") }()
	heard("wait other")
	awaitListener(t, s, "rl:{other}:n")
	must(t, s.cache().Invalidate(t.Context(), "other"))
	<-claim.Context().Done()
	_ = claim.Fail(t.Context(), nil)
	<-done
	heard("takeover other", "load other <nil>")
	late := mustLock(t, c, "late")
	must(t, s.cache().Invalidate(t.Context(), "late"))
	if err := late.Set(t.Context(), "v", 0); !errors.Is(err, stampede.ErrFenced) {
		t.Errorf("Set = %v, want ErrFenced", err)
	}
	heard("fenced late")
}
