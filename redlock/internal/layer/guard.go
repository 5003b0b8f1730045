package layer

import (
	"errors"
	"slices"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// NeedsGuardOff reports whether err, an error of locker, shows that the program was set up with servers on which the restart
// guard cannot work, such as miniredis. A loop that normally outlasts every outage should return such an error. The result is
// false if the servers have worked for locker before, because an operator can undo the change that has broken them. It is
// also false if a permission is missing, because an operator can grant it.
func NeedsGuardOff(locker *redlock.Locker, err error) bool {
	failure, is := errors.AsType[*quorum.MissError](err)
	if !is || !failure.Permanent() || !errors.Is(err, quorum.ErrGuardUnsupported) {
		return false
	}
	if slices.ContainsFunc(failure.Unwrap(), notice.IsDenied) {
		return false
	}
	stats := locker.Stats()
	return stats.Acquired+stats.MissedHeld == 0
}
