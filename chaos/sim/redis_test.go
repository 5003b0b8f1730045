package sim

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
)

// A key still exists during the millisecond after its expiry time. Its remaining time must then be 0, because a negative
// value would mean that the key has no TTL.
func TestChangeOf_ReportsZeroInsteadOfNegativeTTLForExpiringKey(t *testing.T) {
	e := fakeredis.Execution{At: time.Second + 990*time.Microsecond}
	e.After.Exists, e.After.Expires = true, time.Second
	if left := changeOf(0, e).Remaining; left != 0 {
		t.Errorf("%v are left, want 0", left)
	}
}
