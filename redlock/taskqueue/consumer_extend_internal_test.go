package taskqueue

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A machine's timers stop while the machine is suspended, but the Redis server's clock keeps running. The visibility timeout
// may therefore have expired, and another consumer may have the task. The handler's context must be canceled soon after the
// machine wakes up.
func TestExpiryLoop_CancelsTaskSoonAfterMachineSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := clock.NewSkewed(clock.Process())
		e := &engine{cfg: config{visibility: 30 * time.Second}, clock: clk, jobs: newJobTable(1, 0)}
		j := &job{attempt: Attempt{ID: "1-0"}, until: e.exclusiveUntil(clk.Now())}
		e.jobs.add([]*job{j})
		ctx, cancel := context.WithCancelCause(t.Context())
		_ = e.jobs.start(j, cancel)
		go e.expiryLoop(t.Context())

		time.Sleep(time.Second)
		if ctx.Err() != nil {
			t.Fatal("the task's context was canceled before the suspend")
		}
		clk.Suspend(time.Minute)
		woke := time.Now()
		<-ctx.Done()
		if took := time.Since(woke); took > 1500*time.Millisecond || !errors.Is(context.Cause(ctx), ErrAttemptLost) {
			t.Errorf("the context was canceled %v after the machine woke, with cause %v; want ErrAttemptLost within 1.5s", took, context.Cause(ctx))
		}
	})
}
