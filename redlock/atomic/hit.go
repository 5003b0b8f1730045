package atomic

import (
	"context"
	_ "embed" // the script
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

//go:embed hit.lua
var hitSource string

var hitScript = newScript("hit", numberSource+hitSource, "an integer in [0, 2^53-1)")

// A Window is the state of a rate limit after an allowed hit.
type Window struct {
	// Count is the number of hits in the window, including this one.
	Count int64
	// Remaining is how many more hits the window allows.
	Remaining int64
	// Reset is how long the window still lasts by the server's clock, with a precision of one millisecond.
	Reset time.Duration
}

// Hit counts a hit on key, and allows it if the current window has at most limit hits, including this one. Otherwise
// it returns a [*LimitError] that says when to try again. A rejected hit counts too, but does not extend the window.
//
// The first hit starts a window of the given length, and the first hit after its end starts the next one. A window
// keeps its length even if later calls pass a longer one. If the key has no TTL, or one that is longer than window, it gets
// the TTL of a new window.
// limit is in [1, 2^53). window is positive, and rounded up to whole milliseconds. A repeat after an [ErrUnknown] counts
// another hit.
func (r *Recipes) Hit(ctx context.Context, key string, limit int64, window time.Duration) (Window, error) {
	if err := configError(layer.CheckContext(ctx), checkKey("hits", key), checkCount("limit", limit), checkWindow(window)); err != nil {
		return Window{}, err
	}
	read := func(answer reply) (Window, error) { return answer.hit(key, limit) }
	return run(ctx, r, hitScript, read, []string{key}, ceilMilliseconds(window))
}

// ceilMilliseconds rounds up: a shorter window would allow more hits than its limit.
func ceilMilliseconds(window time.Duration) int64 {
	return int64((window-1)/time.Millisecond) + 1
}

func (r reply) hit(key string, limit int64) (Window, error) {
	if !r.is(codeYes, 2) || r.numbers[0] < 1 || r.numbers[1] < 0 {
		return Window{}, r.unexpected()
	}
	count, left := r.numbers[0], r.numbers[1]
	if count > limit {
		// Redis keeps a key until the end of its last millisecond.
		after := milliseconds(left) + time.Millisecond
		return Window{}, &LimitError{Key: strings.Clone(key), Limit: limit, Count: count, RetryAfter: after}
	}
	return Window{Count: count, Remaining: limit - count, Reset: milliseconds(left)}, nil
}
