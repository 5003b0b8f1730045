package sim

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/internal/fakeredis"
)

// A negative time would mean that the key has no TTL.
func TestAKeyInItsLastMillisecondHasNoTimeLeft(t *testing.T) {
	e := fakeredis.Execution{At: time.Second + 990*time.Microsecond}
	e.After.Exists, e.After.Expires = true, time.Second
	if left := changeOf(0, e).Remaining; left != 0 {
		t.Errorf("%v are left, want 0", left)
	}
}
