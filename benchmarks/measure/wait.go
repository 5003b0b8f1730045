package measure

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// ErrTooLong means that something did not happen within its limit.
var ErrTooLong = errors.New("took too long")

// Until waits until holds returns true. It returns [ErrTooLong] after limit. It polls every millisecond at first, and less
// often in a long wait, which it measures with an error of 0.1%.
func Until(ctx context.Context, limit time.Duration, holds func() bool) error {
	for start := time.Now(); !holds(); time.Sleep(max(time.Millisecond, time.Since(start)/1000)) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if time.Since(start) > limit {
			return ErrTooLong
		}
	}
	return nil
}

// Sleep waits for d. It returns an error if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) error {
	if clock.Sleep(ctx, d) != nil {
		return context.Cause(ctx)
	}
	return nil
}
