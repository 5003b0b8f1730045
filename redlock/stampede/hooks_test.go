package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// failingPipelines makes a client's pipelines fail while on is set.
type failingPipelines struct{ on atomic.Bool }

func (*failingPipelines) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*failingPipelines) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (f *failingPipelines) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if f.on.Load() {
			return errors.New("connection reset")
		}
		return next(ctx, cmds)
	}
}

func TestHooks_BlockedErrorHookDoesNotStopClaimRenewal(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	client, admin, faults := s.client(), s.client(), new(failingPipelines)
	client.AddHook(faults)
	blocked, unblock := make(chan struct{}, 1), make(chan struct{})
	c := cacheOn(t, client, s.locker(), stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {
		select {
		case blocked <- struct{}{}:
		default:
		}
		<-unblock
	}}))
	defer close(unblock)
	load := newBlockedLoad(t, c)
	defer func() { testkit.Must(t, load.end("v", nil).err) }()
	faults.on.Store(true)
	<-blocked
	faults.on.Store(false)

	before := admin.PTTL(t.Context(), "rl:{k}:l").Val()
	testkit.Eventually(t, "the claim is renewed", func() bool {
		left := admin.PTTL(t.Context(), "rl:{k}:l").Val()
		renewed := left > before
		before = left
		return renewed
	})
}

func TestHooks_ReportEveryEventInOrder(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	events := make(chan string, 100)
	c := s.cache(stampede.WithHooks(stampede.Hooks{
		Hit:      func(e stampede.HitEvent) { events <- "hit " + e.Key },
		Wait:     func(e stampede.WaitEvent) { events <- "wait " + e.Key },
		Load:     func(e stampede.LoadEvent) { events <- fmt.Sprint("load ", e.Key, " ", e.Err) },
		Takeover: func(e stampede.TakeoverEvent) { events <- "takeover " + e.Key },
		Error:    func(e stampede.ErrorEvent) { events <- fmt.Sprint("error ", e.Key, " ", e.Op, " ", e.Err) },
		Fenced:   func(e stampede.FencedEvent) { events <- "fenced " + e.Key },
	}))
	heard := func(wants ...string) {
		t.Helper()
		for _, want := range wants {
			if got := <-events; got != want {
				t.Errorf("the next event is %q, want %q", got, want)
			}
		}
	}
	src := &source{}
	wantGetOrLoad(t, c, src, "k", "v1")
	heard("load k <nil>")
	wantGetOrLoad(t, c, src, "k", "v1")
	heard("hit k")
	_, _ = c.GetOrLoad(t.Context(), "bad", func(context.Context, *stampede.Load) (string, error) { return "", errors.New("boom") })
	heard("load bad boom", "error bad load boom")
	claim := mustLock(t, s.cache(), "other")
	done := make(chan struct{})
	go func() { defer close(done); wantGetOrLoad(t, c, src, "other", "v2") }()
	heard("wait other")
	awaitListener(t, s, "rl:{other}:n")
	testkit.Must(t, s.cache().Invalidate(t.Context(), "other"))
	<-claim.Context().Done()
	_ = claim.Fail(t.Context(), nil)
	<-done
	heard("takeover other", "load other <nil>")
	late := mustLock(t, c, "late")
	testkit.Must(t, s.cache().Invalidate(t.Context(), "late"))
	if err := late.Set(t.Context(), "v", 0); !errors.Is(err, stampede.ErrFenced) {
		t.Errorf("Set = %v, want ErrFenced", err)
	}
	heard("fenced late")
}
