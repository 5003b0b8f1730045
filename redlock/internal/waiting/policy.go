package waiting

import "github.com/quorumlock/quorumlock/quorum"

// A Policy says how the calls in one queue relate to each other. All calls with the same [Call.Key] have the same Policy.
type Policy uint8

const (
	// OneAtATime is for calls that want the same lock and exclude each other.
	OneAtATime Policy = iota
	// AllAtOnce is for calls that can hold the lock together, such as readers. Once the first call has the lock, all others
	// try at once.
	AllAtOnce
	// AnyOf is for calls that accept any one of several locks, such as permits. The caller chooses the lock for each attempt,
	// calls [Queues.Enlisted] when the nodes have put the call on the shared waiter list, and sets [Call.MoreFree].
	AnyOf
)

// waiterID returns the ID under which calls with this policy are on the nodes' waiter lists. lockerID is the Locker's ID.
func (p Policy) waiterID(lockerID string) string {
	if p == AllAtOnce {
		return quorum.ReaderID(lockerID)
	}
	return lockerID
}
