package clock_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

func TestSleepOn_EndsOnTimerCancellationOrStop(t *testing.T) {
	const never = time.Hour
	tests := map[string]struct {
		cancelAfter, stopAfter, wantSlept time.Duration
		want                              error
	}{
		"the time passes": {never, never, time.Minute, nil},
		"ctx is canceled": {time.Second, never, time.Second, context.Canceled},
		"stop is closed":  {never, time.Second, time.Second, clock.ErrStopped},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancelCause(t.Context())
				defer time.AfterFunc(tc.cancelAfter, func() { cancel(errors.New("a cause")) }).Stop()
				stop := make(chan struct{})
				defer time.AfterFunc(tc.stopAfter, func() { close(stop) }).Stop()
				start := time.Now()
				err := clock.SleepOn(ctx, clock.Process(), time.Minute, stop)
				if slept := time.Since(start); !errors.Is(err, tc.want) || slept != tc.wantSlept {
					t.Errorf("SleepOn returned %v after %v, want %v after %v", err, slept, tc.want, tc.wantSlept)
				}
			})
		})
	}
}

// If the context is canceled and the timer has also fired, Sleep must return the context's error. Otherwise a loop of the
// form "for Sleep(ctx, d) == nil" could continue after the cancellation.
func TestSleep_CancellationWinsOverReadyTimer(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		if err := clock.Sleep(ctx, 0); !errors.Is(err, context.Canceled) {
			t.Fatalf("Sleep returned %v, want %v", err, context.Canceled)
		}
	}
}
