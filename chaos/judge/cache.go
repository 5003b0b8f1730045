package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A cacheLoad is one load of a cache.
type cacheLoad struct {
	experiment.Event
	ended    time.Duration // or the end of the history
	err      string
	unstored bool // the client reported that its value was not stored
}

// stored reports whether the value was stored in the cache, as far as the client knows.
func (l *cacheLoad) stored() bool { return l.err == "" && !l.unstored }

// loadsByKey returns the loads of each key, ordered by their start.
//
// An Unstored event names only the key and the client. It belongs to the client's last load of that key.
func loadsByKey(h history) map[string][]*cacheLoad {
	var (
		byKey = make(map[string][]*cacheLoad)
		index = make(map[experiment.LeaseID]*cacheLoad)
	)
	for _, e := range h {
		switch e.Kind {
		case experiment.LoadBegan:
			l := &cacheLoad{Event: e, ended: h[len(h)-1].At, err: "the load never finished"}
			index[e.ID()] = l
			byKey[e.Name] = append(byKey[e.Name], l)
		case experiment.LoadEnded:
			if l := index[e.ID()]; l != nil {
				l.ended, l.err = e.At, e.Err
			}
		case experiment.Unstored:
			for _, l := range slices.Backward(byKey[e.Name]) {
				if l.Client == e.Client {
					l.unstored = true
					break
				}
			}
		}
	}
	return byKey
}

// perKey applies a check to the loads of each key separately.
func perKey(check func(h history, key string, loads []*cacheLoad, report reporter)) func(history, reporter) {
	return func(h history, report reporter) {
		byKey := loadsByKey(h)
		for _, key := range sortedKeys(byKey) {
			check(h, key, byKey[key], report)
		}
	}
}

func (l *cacheLoad) String() string {
	return fmt.Sprintf("%v [%v, %v]", l.ID(), l.At, l.ended)
}

// LoadsDoNotOverlap holds if two loads of a key overlap only when the first load lost its lock: the load failed, or its
// value was not stored. Loads without a token are ignored, because they had no lock.
var LoadsDoNotOverlap = newInvariant("no-overlap", "loads of one key overlap only if the earlier one lost its lock", perKey(
	func(_ history, key string, loads []*cacheLoad, report reporter) {
		for i, later := range loads {
			for _, earlier := range loads[:i] {
				if earlier.ended > later.At && earlier.stored() && earlier.Token > 0 && later.Token > 0 {
					report(later.At, fmt.Sprintf("%q: %v began during %v, which was not lost", key, later, earlier), earlier.Event, later.Event)
				}
			}
		}
	}))

// LoadedOnce holds if a loaded value is not loaded again within ttl, unless the key was invalidated after the first
// load started, or the value was not stored. Loads without a token are ignored.
func LoadedOnce(ttl time.Duration) experiment.Invariant {
	return newInvariant("one-load", fmt.Sprintf("a loaded value is not loaded again within %v", ttl), perKey(
		func(h history, key string, loads []*cacheLoad, report reporter) {
			var last *cacheLoad
			for _, l := range loads {
				if last != nil && l.Token > 0 && l.At < last.ended+ttl && !invalidated(h, key, last.At, l.At) {
					report(l.At, fmt.Sprintf("%q: loaded by %v, and again by %v", key, last, l), last.Event, l.Event)
				}
				if l.stored() {
					last = l
				}
			}
		}))
}

// EveryLoadStored holds if every load was stored, except when the source failed. Use it for runs without faults, where
// even a slow load must keep its lock.
var EveryLoadStored = newInvariant("nothing-lost", "no load loses its right to be stored", perKey(
	func(_ history, key string, loads []*cacheLoad, report reporter) {
		for _, l := range loads {
			if !l.stored() && l.err != experiment.ErrSource.Error() {
				report(l.ended, fmt.Sprintf("%q: %v was lost: %s", key, l, l.err), l.Event)
			}
		}
	}))

// invalidated reports whether an invalidation of the key started between from and to.
func invalidated(h history, key string, from, to time.Duration) bool {
	at, _ := slices.BinarySearchFunc(h, from, func(e event, t time.Duration) int { return cmp.Compare(e.At, t) })
	for _, e := range h[at:] {
		if e.At > to {
			return false
		}
		if e.Kind == experiment.Invalidating && e.Name == key {
			return true
		}
	}
	return false
}

// A call is one request to a cache.
type call struct {
	experiment.Event
	served event
	joined bool // the client already had another call for the key in progress
}

// callsOf returns the calls that have returned, ordered by their start.
func callsOf(h history) []*call {
	var (
		all     []*call
		index   = make(map[experiment.LeaseID]*call)
		pending = make(map[[2]string]int)
	)
	for _, e := range h {
		about := [2]string{e.Client, e.Name}
		switch e.Kind {
		case experiment.Asked:
			c := &call{Event: e, joined: pending[about] > 0}
			pending[about]++
			index[e.ID()] = c
			all = append(all, c)
		case experiment.Served:
			if c := index[e.ID()]; c != nil {
				c.served = e
				pending[about]--
			}
		}
	}
	return slices.DeleteFunc(all, func(c *call) bool { return c.served.Kind == "" })
}

// NoStaleValues holds if no call returns a value older than a value that was invalidated before the call started: late
// loads do not overwrite newer values, and invalidated values do not come back.
//
// travel is how long an announcement of a value may take. It can still deliver the old value to a call that joined
// earlier calls of the same client. For such calls, only invalidations that ended at least travel before the call
// count.
func NoStaleValues(travel time.Duration) experiment.Invariant {
	return newInvariant("no-stale", "no call returns a value that was invalidated before the call", func(h history, report reporter) {
		done := make(map[string][]event) // by key
		for _, e := range h {
			if e.Kind == experiment.Invalidated {
				done[e.Name] = append(done[e.Name], e)
			}
		}
		for _, c := range callsOf(h) {
			if c.served.Err != "" {
				continue
			}
			before := c.At
			if c.joined {
				before -= travel
			}
			got := version(c.served)
			for _, e := range done[c.Name] {
				if e.At < before && version(e) > got {
					report(c.served.At, fmt.Sprintf("%q: %v asked at %v and got %d, after %d was invalidated at %v",
						c.Name, c.ID(), c.At, got, version(e), e.At), e, c.Event, c.served)
					break
				}
			}
		}
	})
}

// version returns the source's version in an event.
func version(e event) int {
	n, _ := strconv.Atoi(e.Data)
	return n
}

// CallsIndependent holds if no call fails because of another call. A call may fail if its own context ended, or if the
// source failed while it waited.
var CallsIndependent = newInvariant("own-ends", "no call fails because another was canceled, was killed or panicked", func(h history, report reporter) {
	byKey := loadsByKey(h)
	for _, c := range callsOf(h) {
		if c.served.Err == "" || c.Deadline > 0 && c.served.At >= c.Deadline || endsEarly(h, c.served.At) {
			continue
		}
		if !slices.ContainsFunc(byKey[c.Name], func(l *cacheLoad) bool {
			return l.err == experiment.ErrSource.Error() && l.ended <= c.served.At && l.ended >= c.At-recentFailure
		}) {
			report(c.served.At, fmt.Sprintf("%q: %v failed: %s", c.Name, c.ID(), c.served.Err), c.Event, c.served)
		}
	}
})

// recentFailure is the longest time for which caches in these runs remember a failure of the source.
const recentFailure = 2 * time.Second

// endsEarly reports whether the clients were already being stopped at that time.
func endsEarly(h history, at time.Duration) bool {
	end := lastOf(h, experiment.Ended)
	return end >= 0 && at >= h[end].At-stopWindow
}

// stopWindow is longer than a client keeps its cache open after it was told to stop, until the end of the run.
const stopWindow = 2 * time.Second

// WaitersGetValues holds if every call that waits for another client's load returns at most bound after the load ended.
func WaitersGetValues(bound time.Duration) experiment.Invariant {
	return newInvariant("woken", fmt.Sprintf("a call that waits for a load returns within %v of its end", bound), func(h history, report reporter) {
		byKey := loadsByKey(h)
		for _, c := range callsOf(h) {
			for _, l := range byKey[c.Name] {
				if l.stored() && l.ended >= c.At && l.ended+bound < c.served.At {
					report(c.served.At, fmt.Sprintf("%q: %v was served %v after the end of %v", c.Name, c.ID(), c.served.At-l.ended, l), l.Event, c.Event, c.served)
					break
				}
			}
		}
	})
}

// StoppedLoadersReplaced holds if, when a client is stopped during a load for which others wait, another client starts
// the load within bound.
func StoppedLoadersReplaced(bound time.Duration) experiment.Invariant {
	return newInvariant("taken-over", fmt.Sprintf("if a loading client stops, another one starts the load within %v", bound), func(h history, report reporter) {
		byKey, calls := loadsByKey(h), callsOf(h)
		for _, e := range h {
			if e.Kind != experiment.FaultBegan || e.Fault != experiment.StopClient {
				continue
			}
			for _, key := range sortedKeys(byKey) {
				checkTakeOver(e, byKey[key], calls, bound, report)
			}
		}
	})
}

// checkTakeOver reports the first load of the stopped client that nobody took over in time.
func checkTakeOver(death event, loads []*cacheLoad, calls []*call, bound time.Duration, report reporter) {
	for i, l := range loads {
		if l.Client != death.Client || l.At > death.At || l.ended <= death.At || !awaited(l, death.At+bound, calls) {
			continue
		}
		next := slices.IndexFunc(loads[i+1:], func(other *cacheLoad) bool { return other.Client != l.Client })
		if next < 0 {
			report(death.At+bound, fmt.Sprintf("%q: no client took over %v, whose client died at %v", l.Name, l, death.At))
			return
		}
		if after := loads[i+1+next]; after.At > death.At+bound {
			report(after.At, fmt.Sprintf("%q: %v, whose client died at %v, was taken over %v later", l.Name, l, death.At, after.At-death.At),
				l.Event, after.Event)
			return
		}
	}
}

// awaited reports whether another client waited for the load's key from its start until that time.
func awaited(l *cacheLoad, until time.Duration, calls []*call) bool {
	return slices.ContainsFunc(calls, func(c *call) bool {
		return c.Name == l.Name && c.Client != l.Client && c.At <= l.At+time.Millisecond && c.served.At >= min(until, l.ended)
	})
}

// FailedLoadsSpaced holds if, after a load of a key failed, the next one starts at least holdOff later.
func FailedLoadsSpaced(holdOff time.Duration) experiment.Invariant {
	return newInvariant("spaced", fmt.Sprintf("after a failed load, the next one starts at least %v later", holdOff), perKey(
		func(_ history, key string, loads []*cacheLoad, report reporter) {
			for i, l := range loads[:len(loads)-1] {
				if next := loads[i+1]; l.err == experiment.ErrSource.Error() && next.At < l.ended+holdOff {
					report(next.At, fmt.Sprintf("%q: %v failed, and %v followed %v later", key, l, next, next.At-l.ended))
				}
			}
		}))
}

// StoredKeysNeverBlock holds if every call for a key that was loaded before returns within bound, even while the key is
// loaded again.
func StoredKeysNeverBlock(bound time.Duration) experiment.Invariant {
	return newInvariant("not-blocked", fmt.Sprintf("a call for a key that was loaded before returns within %v", bound), func(h history, report reporter) {
		byKey := loadsByKey(h)
		for _, c := range callsOf(h) {
			there := slices.ContainsFunc(byKey[c.Name], func(l *cacheLoad) bool { return l.stored() && l.ended+bound < c.At })
			if took := c.served.At - c.At; there && took > bound {
				report(c.served.At, fmt.Sprintf("%q: %v waited for %v", c.Name, c.ID(), took), c.Event, c.served)
			}
		}
	})
}

// OperationsBounded holds if the lock nodes carried out no more operations than the loads justify. Let N be the number of
// lock nodes, which are all nodes but the last. Each load may cost 2N operations, plus N per client (a client that one node
// refuses confirms this with the other nodes), plus N for each full renewal period that the load lasts. Each raised token
// may cost N more. Only the simulated Redis counts operations.
func OperationsBounded(nodes, clients int, renewal time.Duration) experiment.Invariant {
	return newInvariant("herd-cost", "a load costs the lock nodes 2N, N per client, and N for each renewal", func(h history, report reporter) {
		locks, done, allowed := nodes-1, 0, 0
		for _, loads := range loadsByKey(h) {
			for _, l := range loads {
				allowed += 2*locks + clients*locks + locks*int((l.ended-l.At)/renewal)
			}
		}
		for _, e := range h {
			switch {
			case e.Kind == experiment.TokenRaised:
				allowed += locks
			case e.Kind == experiment.Worked && e.Node != experiment.NodeName(nodes-1):
				done += e.Count
			}
		}
		if done > allowed {
			report(h[len(h)-1].At, fmt.Sprintf("the lock nodes executed %d operations, want at most %d", done, allowed))
		}
	})
}
