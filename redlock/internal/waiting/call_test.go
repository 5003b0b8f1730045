package waiting

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// If a call's wait limit expires during a hand-over, the call still receives the lock. If it then calls Wait again, because
// too little validity is left, Wait must return ErrWaitOver instead of starting a new wait.
func TestWait_DoesNotRestartAfterLimitExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := queues()
		engine, err := quorum.NewEngine(memnode.Cluster(3, q.Clock), quorum.Config{Clock: q.Clock})
		testkit.Must(t, err)
		defer engine.Close()
		q.Engine, q.MayHold = engine, func(context.Context, string, string) bool { return false }
		ahead := q.joined("key", 0)
		over := make(chan time.Time, 1)
		// Without a TTL, the call's retry would be due at once, and could begin before the hand-over.
		c := &Call{Key: "key", WaitOver: over, Params: &quorum.Terms{TTL: time.Minute}}
		time.AfterFunc(time.Second, func() {
			q.leave(ahead, true, false)
			q.Successor("key", Streak{}, 0, false)
		})
		time.AfterFunc(2*time.Second, func() { over <- time.Now() })
		time.AfterFunc(3*time.Second, func() {
			defer q.Calls.Done()
			q.Deliver(c, new(quorum.Claim), Streak{})
		})
		if claim, err := q.Wait(t.Context(), c, nil); claim == nil || err != nil {
			t.Fatalf("Wait = %v, %v; want the lock that was being handed over", claim, err)
		}
		q.joined("key", 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := q.Wait(ctx, c, nil); !errors.Is(err, ErrWaitOver) {
			t.Errorf("the second Wait returned %v, want %v", err, ErrWaitOver)
		}
		q.Calls.Wait()
	})
}
