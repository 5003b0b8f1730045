package locks

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A Manager acquires, extends and releases locks on behalf of the gateway's clients. All methods may be called from several
// goroutines.
//
// The nodes hold the authoritative state of every lease. The leases map is only a cache, which saves round trips for leases
// that were acquired through this gateway. If the owner has used another gateway since, the Manager looks the lease up on
// the nodes.
//
// Invariants:
//   - A release or extension affects exactly one acquisition, identified by a value that was looked up after the command
//     arrived. It never acts on the lock name alone.
//   - If several leases were acquired for one name, the cache holds the lease with the greatest fencing token. A lease is
//     released without its owner's request only if tokens prove that it has been superseded.
type Manager struct {
	locker *redlock.Locker
	// background tracks releases that continue after the client has received its reply.
	background sync.WaitGroup
	// permitLookups is a semaphore that holds one element for each running lookup of a permit.
	permitLookups chan struct{}

	mu sync.Mutex
	// leases caches the leases that this gateway has acquired or resumed, by lock name.
	leases map[string]*cachedLease
	// readers holds the shared leases that this gateway has acquired. Unlike the leases map, readers is not a cache, because
	// a shared lease cannot be resumed from the nodes; see shared.go.
	readers map[reader][]*redlock.Lease
	// mutexes holds the keyed mutexes that are locked or waited for, by key. See withKeyedMutex.
	mutexes map[string]*keyedMutex
}

// A cachedLease is a lease that this gateway has acquired or resumed for an owner.
type cachedLease struct {
	lease *redlock.Lease
	// label is the holder label of the lease's owner.
	label string
	// renews is true if the gateway renews the lease; see [Request.Renew].
	renews bool
	// value is the lock library's value if label holds only its digest, and "" otherwise. Manager.mu guards value.
	value string
	// stopWatch cancels the callback that removes this entry from the cache when the lease's context is canceled.
	stopWatch func() bool
}

// A keyedMutex is the mutex for one key of withKeyedMutex.
type keyedMutex struct {
	// held contains one element while the mutex is locked. A channel lets waiters give up when their context is canceled.
	held chan struct{}
	// refs counts the commands that hold the mutex or wait for it. Manager.mu guards refs.
	refs int
}

// New returns a Manager that uses locker. The caller closes locker after the Manager.
func New(locker *redlock.Locker) *Manager {
	return &Manager{
		locker: locker, permitLookups: make(chan struct{}, maxPermitLookups),
		leases: make(map[string]*cachedLease), readers: make(map[reader][]*redlock.Lease), mutexes: make(map[string]*keyedMutex),
	}
}

// baseOptions come first in the options of every lease. They keep a Locker's default WithoutToken, because the Redis user may
// have no access to tokens. Only the commands that return a token override it.
var baseOptions = layer.OwnLease(context.Background(), layer.BackgroundHooks)

// leaseOptions returns the options for a client's lease, in which own overrides the Locker's defaults.
func leaseOptions(own ...redlock.AcquireOption) []redlock.AcquireOption {
	return slices.Concat(baseOptions, own)
}

// limitTTL returns ttl, or the longest TTL that the Locker allows if that is shorter.
func (m *Manager) limitTTL(ttl time.Duration) time.Duration {
	return min(ttl, layer.LongestTTL(m.locker))
}

// Close waits for background releases. It does not release the cached leases, because they belong to their owners.
func (m *Manager) Close() { m.background.Wait() }

// Len returns the number of cached leases, counting each owner's shared leases on a lock as one.
func (m *Manager) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.leases) + len(m.readers)
}

// find returns the cached lease of the named lock if it has the given holder label, and nil otherwise.
func (m *Manager) find(name, label string) *cachedLease {
	m.mu.Lock()
	defer m.mu.Unlock()
	if entry := m.leases[name]; entry != nil && entry.label == label {
		return entry
	}
	return nil
}

// remove removes entry from the cache, and reports whether entry was still cached.
func (m *Manager) remove(entry *cachedLease) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	name := entry.lease.Name()
	if m.leases[name] != entry {
		return false
	}
	delete(m.leases, name)
	return true
}

// detach removes entry from the cache and stops watching its lease. If detach returns true, the caller is responsible for
// releasing the lease.
func (m *Manager) detach(entry *cachedLease) bool {
	if !m.remove(entry) {
		return false
	}
	entry.stopWatch()
	return true
}

// remember caches a lease that was just acquired or recovered, and therefore has a new value on the nodes. If the cache
// already has a lease with the same name, the lease with the smaller token has been superseded.
//
// Unless both leases have a token, their order is a guess, because this goroutine may have stalled since its acquisition. A wrong
// guess must not free a lock that is in use, so the displaced lease then stays on the nodes, where its owner's commands find it.
func (m *Manager) remember(lease *redlock.Lease, label string, renews bool) {
	if lease.Shared() {
		m.rememberShared(lease, label)
		return
	}
	isValid := lease.Valid()
	m.mu.Lock()
	old, superseded := m.leases[lease.Name()], lease
	isOrdered := old != nil && old.lease.Token() != 0 && lease.Token() != 0
	if old == nil || isOrdered && old.lease.Token() <= lease.Token() || !isOrdered && isValid {
		m.set(lease, label).renews = renews
		if old != nil {
			old.stopWatch()
			superseded = old.lease
		}
	}
	m.mu.Unlock()
	switch {
	case old == nil:
	case !isOrdered, old.label == label: // an owner still relies on its earlier value, on nodes that have missed the takeover
		_, _ = superseded.Detach() // fails only if the lease is already lost or released
	default:
		m.releaseInBackground(superseded)
	}
}

// rememberResumed caches a lease that was resumed. Unlike remember, it does not end the lease that it replaces:
// resuming does not change the value on the nodes, so the replaced entry may be the same acquisition as lease. Other
// gateways may be using that acquisition too.
func (m *Manager) rememberResumed(lease *redlock.Lease, label string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := m.leases[lease.Name()]; old != nil {
		old.stopWatch()
	}
	m.set(lease, label)
}

// set adds a lease to the cache until the lease's context is canceled. The caller holds mu.
func (m *Manager) set(lease *redlock.Lease, label string) *cachedLease {
	entry := &cachedLease{lease: lease, label: label}
	if old := m.leases[lease.Name()]; old != nil && old.label == label {
		entry.value = old.value
	}
	m.leases[lease.Name()] = entry
	entry.stopWatch = context.AfterFunc(lease.Context(), func() { m.remove(entry) })
	return entry
}

// releaseInBackground releases a lease without waiting for the nodes.
func (m *Manager) releaseInBackground(lease *redlock.Lease) {
	m.background.Go(func() { _ = lease.Release(context.Background()) }) // if the release fails, the lease expires
}

// withKeyedMutex runs f while holding this Manager's mutex for key, which is usually a lock name. It serializes the calls of
// Locker.Recover for one lock, because two concurrent recoveries could split the votes so that neither has a majority.
func (m *Manager) withKeyedMutex(ctx context.Context, key string, f func() (*redlock.Lease, error)) (*redlock.Lease, error) {
	m.mu.Lock()
	km := m.mutexes[key]
	if km == nil {
		km = &keyedMutex{held: make(chan struct{}, 1)}
		m.mutexes[key] = km
	}
	km.refs++
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		if km.refs--; km.refs == 0 {
			delete(m.mutexes, key)
		}
		m.mu.Unlock()
	}()
	select {
	case km.held <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	defer func() { <-km.held }()
	return f()
}
