// Package spec_test specifies what the cache does at every entry point, in every state of the source, the data server and
// the lock nodes.
//
// This file is the specification. Each row is run in each state, and each such run is a cell with a subtest of its own, such
// as TestCache_MatchesSpecification/default/the_data_server_is_frozen/Refresh. A cell states the result, the number of loads,
// the longest wait and the warnings. The tables of failures in docs/reference/cache.md are checked against it.
//
// In every cell a load takes 100 ms, callers have a deadline of 2 s, and the client has the options of the guide, with
// timeouts of 300 ms. Two instances make each call that can load, 10 ms apart. The source has the value "new".
package spec_test

import (
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// variants has the sets of options with which the table and the random test are run. To check another option of the cache,
// add a variant, and an exception with its name to each row whose result differs.
var variants = []variant{
	{name: "default"},
	local(250 * time.Millisecond),
}

const withLocal = "WithLocal"

// The names of the states.
const (
	healthy = "everything works"

	sourceFails   = "the source fails"
	sourceHangs   = "the source hangs"
	sourcePartial = "the source returns some values and an error"

	dataRefuses   = "the data server refuses connections"
	dataFrozen    = "the data server is frozen"
	dataVanished  = "the data server has vanished"
	dataFull      = "the data server is full"
	dataReadOnly  = "the data server is read-only"
	dataEvicts    = "the data server evicts the claim"
	dataRestarted = "the data server has restarted empty"

	notificationsLate = "notifications are 200 ms late"
	notificationsLost = "notifications are lost"

	lockDown       = "most lock servers are down"
	lockFrozen     = "most lock servers are frozen"
	lockQuarantine = "the lock servers are in quarantine"
	lockDiffers    = "the instances have different lock servers"

	undecodable = "values cannot be decoded"
)

var states = []state{
	{name: healthy, inject: func(*world) {}},
	{name: sourceFails, inject: func(w *world) { w.source.err = errSource }},
	{name: sourceHangs, inject: func(w *world) { w.source.takes = forever }},
	{name: sourcePartial, inject: func(w *world) { w.source.partial = true }},
	{name: dataRefuses, inject: (*world).killData},
	{name: dataFrozen, inject: (*world).freezeData},
	{name: dataVanished, inject: (*world).cutData},
	{name: dataFull, real: true, inject: func(w *world) { w.configure("maxmemory", "1", "0") }},
	{name: dataReadOnly, real: true, inject: func(w *world) { w.configure("min-replicas-to-write", "1", "0") }},
	{name: dataEvicts, inject: (*world).evictFirstClaims},
	{name: dataRestarted, inject: (*world).restartData},
	{name: notificationsLate, inject: func(w *world) { w.delayNotifications(maxDelay) }},
	{name: notificationsLost, inject: func(w *world) { w.fake.LoseAnnouncements(1) }},
	{name: lockDown, inject: (*world).killLocks},
	{name: lockFrozen, inject: (*world).freezeLocks},
	{name: lockQuarantine, inject: (*world).restartLocks},
	{name: lockDiffers, inject: func(w *world) { w.ownLocks = true }},
	{name: undecodable, inject: (*world).spoilValues},
}

// Groups of states.
var (
	sourceErrs = []string{sourceFails, sourcePartial}
	dataHangs  = []string{dataFrozen, dataVanished}
	noWrites   = []string{dataFull, dataReadOnly}
	unnotified = []string{notificationsLate, notificationsLost}
)

// The warnings, by a part of their text.
const (
	quiet        = ""
	notCached    = "values are loaded on every call"
	dataFails    = "Redis server is unavailable, so calls fail"
	claimDecides = "Redis server alone decides"
	noQuorum     = "quorum, so calls fail"
	cannotDecode = "cannot be decoded"
	loadFails    = "refreshing a value failed"
	loadIsSlow   = "takes longer than its callers can wait"
	changesValue = "JSON would change it"
)

var warnings = []string{notCached, dataFails, claimDecides, noQuorum, cannotDecode, loadFails, loadIsSlow, changesValue}

// The names of the rows that the guide shows.
const (
	missRow         = "GetOrLoad"
	staleRow        = "GetOrLoad with a stale value"
	requireClaimRow = "GetOrLoad with RequireClaim"
	failClosedRow   = "GetOrLoad with FailClosed"
	refreshRow      = "Refresh"
	putRow          = "Put"
	invalidateRow   = "Invalidate"
)

// In a result, a slash separates the results of the two instances if they differ, and "then" names the value that is stored
// after the fault has ended.
var rows = []row{
	{
		name: missRow, run: getOrLoad, want: cell{"new", 1, 100, quiet},
		except: []exception{
			in(cell{"LoadError", 1, 100, quiet}, sourceErrs...),
			in(cell{"DeadlineExceeded", 1, 2000, quiet}, sourceHangs),
			in(cell{"new", 2, 100, notCached}, dataRefuses, dataFull, dataReadOnly),
			in(cell{"new", 2, 400, notCached}, dataHangs...),
			in(cell{"new", 2, 300, quiet}, dataEvicts),
			in(cell{"new", 1, 300, quiet}, unnotified...),
			in(cell{"new", 1, 100, claimDecides}, lockDown),
			in(cell{"new", 1, 600, claimDecides}, lockFrozen),
			in(cell{"new", 2, 200, cannotDecode}, undecodable),
		},
	},
	{
		name: staleRow, stored: expired, options: []stampede.Option{stampede.WithStaleIfError(forever)},
		run: getOrLoad, want: cell{"new", 1, 100, quiet},
		except: []exception{
			in(cell{"old", 1, 100, loadFails}, sourceErrs...),
			in(cell{"old", 1, 1800, loadIsSlow}, sourceHangs),
			in(cell{"new", 2, 100, notCached}, dataRefuses, dataFull, dataReadOnly),
			in(cell{"new", 2, 400, notCached}, dataHangs...),
			in(cell{"new", 2, 300, quiet}, dataEvicts),
			in(cell{"new", 1, 300, quiet}, unnotified...),
			in(cell{"new", 1, 100, claimDecides}, lockDown),
			in(cell{"new", 1, 600, claimDecides}, lockFrozen),
			in(cell{"new", 2, 200, cannotDecode}, undecodable),
		},
	},
	{
		name: requireClaimRow, options: []stampede.Option{stampede.WithUnavailable(stampede.RequireClaim)},
		run: getOrLoad, want: cell{"new", 1, 100, quiet},
		except: []exception{
			in(cell{"LoadError", 1, 100, quiet}, sourceErrs...),
			in(cell{"DeadlineExceeded", 1, 2000, quiet}, sourceHangs),
			in(cell{"ErrUnavailable", 0, 0, dataFails}, dataRefuses, dataFull, dataReadOnly),
			in(cell{"ErrUnavailable", 0, 300, dataFails}, dataHangs...),
			in(cell{"new", 2, 300, quiet}, dataEvicts),
			in(cell{"new", 1, 300, quiet}, unnotified...),
			in(cell{"new", 1, 100, claimDecides}, lockDown),
			in(cell{"new", 1, 600, claimDecides}, lockFrozen),
			in(cell{"new", 2, 200, cannotDecode}, undecodable),
		},
	},
	{
		name: failClosedRow, options: []stampede.Option{stampede.WithUnavailable(stampede.FailClosed)},
		run: getOrLoad, want: cell{"new", 1, 100, quiet},
		except: []exception{
			in(cell{"LoadError", 1, 100, quiet}, sourceErrs...),
			in(cell{"DeadlineExceeded", 1, 2000, quiet}, sourceHangs),
			in(cell{"ErrUnavailable", 0, 0, dataFails}, dataRefuses, dataFull, dataReadOnly),
			in(cell{"ErrUnavailable", 0, 300, dataFails}, dataHangs...),
			in(cell{"new", 2, 300, quiet}, dataEvicts),
			in(cell{"new", 1, 300, quiet}, unnotified...),
			in(cell{"ErrUnavailable", 0, 0, noQuorum}, lockDown),
			in(cell{"ErrUnavailable", 0, 500, noQuorum}, lockFrozen),
			in(cell{"ErrUnavailable", 0, 0, quiet}, lockQuarantine), // the Locker logs a quarantine
			in(cell{"new", 2, 200, cannotDecode}, undecodable),
		},
	},
	// A batch has two keys, and each counts as a load.
	{
		name: "GetOrLoadMany", options: []stampede.Option{stampede.WithNegativeTTL(forever)},
		run: getOrLoadMany, want: cell{"2 values", 2, 100, quiet},
		except: []exception{
			in(cell{"0 values and LoadError", 2, 100, quiet}, sourceErrs...),
			in(cell{"0 values and DeadlineExceeded", 2, 2000, quiet}, sourceHangs),
			in(cell{"2 values", 4, 100, notCached}, dataRefuses, dataFull, dataReadOnly),
			in(cell{"2 values", 4, 400, notCached}, dataHangs...),
			in(cell{"2 values", 4, 400, quiet}, dataEvicts),
			in(cell{"2 values", 2, 300, quiet}, unnotified...),
			in(cell{"2 values", 2, 100, claimDecides}, lockDown),
			in(cell{"2 values", 2, 600, claimDecides}, lockFrozen),
			in(cell{"2 values", 4, 300, cannotDecode}, undecodable),
		},
	},
	// One instance reads a stale value ten times, 80 ms apart. The result has the first and the last value.
	{
		name: "background refresh", stored: expired, options: []stampede.Option{stampede.WithStale(forever), stampede.WithEarlyRefresh(0)},
		run: readRepeatedly, want: cell{"old to new", 1, 0, quiet},
		except: []exception{
			in(cell{"old to old", 2, 0, loadFails}, sourceErrs...),
			in(cell{"old to old", 1, 0, quiet}, sourceHangs),
			inLocal(cell{"new to new", 5, 100, notCached}, dataRefuses),
			inLocal(cell{"new to new", 6, 400, notCached}, dataHangs...),
			in(cell{"new to new", 10, 100, notCached}, dataRefuses),
			in(cell{"new to new", 10, 400, notCached}, dataHangs...),
			in(cell{"old to old", 0, 0, notCached}, noWrites...),
			in(cell{"old to new", 2, 0, quiet}, dataEvicts),
			in(cell{"new to new", 1, 100, quiet}, dataRestarted),
			in(cell{"old to new", 1, 0, claimDecides}, lockDown, lockFrozen),
			in(cell{"new to new", 10, 100, cannotDecode}, undecodable),
		},
	},
	// An instance that has read a fresh value before the fault reads it ten more times, for longer than the age of WithLocal.
	{
		name: "hot key", stored: fresh, hot: true,
		options: []stampede.Option{stampede.WithStaleIfError(time.Hour), stampede.WithUnavailable(stampede.RequireClaim)},
		run:     readRepeatedly, want: cell{"old to old", 0, 0, quiet},
		except: []exception{
			inLocal(cell{"old to old", 0, 0, dataFails}, dataRefuses),
			inLocal(cell{"old to old", 0, 300, dataFails}, dataHangs...),
			inLocal(cell{"old to new", 1, 100, cannotDecode}, undecodable),
			in(cell{"ErrUnavailable to ErrUnavailable", 0, 0, dataFails}, dataRefuses),
			in(cell{"ErrUnavailable to ErrUnavailable", 0, 300, dataFails}, dataHangs...),
			in(cell{"new to new", 1, 100, quiet}, dataRestarted),
			in(cell{"new to new", 1, 100, cannotDecode}, undecodable),
		},
	},
	// The second Refresh needs a load that begins after it.
	{
		name: refreshRow, stored: fresh, run: refresh, want: cell{"new, then new", 2, 200, quiet},
		except: []exception{
			in(cell{"LoadError, then old", 2, 200, quiet}, sourceErrs...),
			in(cell{"DeadlineExceeded, then old", 1, 2000, quiet}, sourceHangs),
			in(cell{"ErrUnavailable, then old", 0, 0, notCached}, dataRefuses, dataFull, dataReadOnly),
			in(cell{"ErrUnavailable, then old", 0, 300, notCached}, dataHangs...),
			in(cell{"new, then new", 3, 500, quiet}, dataEvicts),
			in(cell{"new, then new", 2, 400, quiet}, unnotified...),
			in(cell{"new, then new", 2, 200, claimDecides}, lockDown),
			in(cell{"new, then new", 2, 1300, claimDecides}, lockFrozen),
			in(cell{"new, then new", 2, 200, cannotDecode}, undecodable),
		},
	},
	{
		name: putRow, stored: fresh, run: put, want: cell{"nil, then new", 0, 0, quiet},
		except: []exception{
			in(cell{"error, then old", 0, 0, quiet}, dataRefuses, dataFull, dataReadOnly),
			in(cell{"error, then old", 0, 300, quiet}, dataHangs...),
		},
	},
	{
		name: invalidateRow, stored: fresh, run: invalidate, want: cell{"nil, then nothing", 0, 0, quiet},
		except: []exception{
			in(cell{"error, then old", 0, 0, quiet}, dataRefuses, dataReadOnly),
			in(cell{"error, then old", 0, 300, quiet}, dataHangs...),
		},
	},
	// A client of each gateway sends CACHE.LOCK with a TTL of 1 s and BLOCK, and then loads and sends CACHE.SET, or sends
	// CACHE.GET. It cannot report a failed load, so the next client loads when the TTL has passed.
	{
		name: "CACHE.LOCK", run: gatewayLoad(false), want: cell{"OK / new", 1, 100, quiet},
		except: []exception{
			in(cell{"no value", 2, 1100, quiet}, sourceErrs...),
			in(cell{"no value", 2, 2000, quiet}, sourceHangs),
			in(cell{"UNAVAILABLE", 0, 0, quiet}, dataRefuses),
			in(cell{"UNAVAILABLE", 0, 300, quiet}, dataFrozen),
			in(cell{"TIMEOUT", 0, 300, quiet}, dataVanished),
			in(cell{"UNAVAILABLE", 0, 0, notCached}, noWrites...),
			in(cell{"OK / new", 1, 300, quiet}, notificationsLost),
			in(cell{"OK / new", 1, 100, claimDecides}, lockDown),
			in(cell{"OK / new", 1, 200, claimDecides}, lockFrozen),
			in(cell{"OK / new", 1, 100, cannotDecode}, undecodable),
		},
	},
	{
		name: "CACHE.LOCK with TOKEN", run: gatewayLoad(true), want: cell{"OK / new", 1, 100, quiet},
		except: []exception{
			in(cell{"no value", 2, 1100, quiet}, sourceErrs...),
			in(cell{"no value", 2, 2000, quiet}, sourceHangs),
			in(cell{"UNAVAILABLE", 0, 0, quiet}, dataRefuses),
			in(cell{"UNAVAILABLE", 0, 300, quiet}, dataFrozen),
			in(cell{"TIMEOUT", 0, 300, quiet}, dataVanished),
			in(cell{"OOM", 0, 0, notCached}, dataFull),
			in(cell{"NOREPLICAS", 0, 0, notCached}, dataReadOnly),
			in(cell{"FENCED / OK", 2, 360, quiet}, dataEvicts),
			in(cell{"OK / new", 1, 300, quiet}, notificationsLost),
			in(cell{"NOQUORUM", 0, 0, claimDecides}, lockDown),
			in(cell{"NOQUORUM", 0, 100, claimDecides}, lockFrozen),
			in(cell{"TRYAGAIN", 0, 0, quiet}, lockQuarantine),
			in(cell{"OK / new", 1, 100, cannotDecode}, undecodable),
		},
	},
	{
		name: "CACHE.GET", stored: fresh, run: gatewayGet, want: cell{"old", 0, 0, quiet},
		except: []exception{
			in(cell{"UNAVAILABLE", 0, 0, quiet}, dataRefuses),
			in(cell{"UNAVAILABLE", 0, 300, quiet}, dataFrozen),
			in(cell{"TIMEOUT", 0, 300, quiet}, dataVanished),
			in(cell{"nil", 0, 0, quiet}, dataRestarted),
			in(cell{"nil", 0, 0, cannotDecode}, undecodable),
		},
	},
	{
		name: "CACHE.SET", stored: fresh, run: gatewayWrite("CACHE.SET", key, "new", 60000), want: cell{"OK, then new", 0, 0, quiet},
		except: []exception{
			in(cell{"UNAVAILABLE, then old", 0, 0, quiet}, dataRefuses),
			in(cell{"UNAVAILABLE, then old", 0, 300, quiet}, dataFrozen),
			in(cell{"TIMEOUT, then old", 0, 300, quiet}, dataVanished),
			in(cell{"OOM, then old", 0, 0, quiet}, dataFull),
			in(cell{"NOREPLICAS, then old", 0, 0, quiet}, dataReadOnly),
		},
	},
	{
		name: "CACHE.DEL", stored: fresh, run: gatewayWrite("CACHE.DEL", key), want: cell{"OK, then nothing", 0, 0, quiet},
		except: []exception{
			in(cell{"UNAVAILABLE, then old", 0, 0, quiet}, dataRefuses),
			in(cell{"UNAVAILABLE, then old", 0, 300, quiet}, dataFrozen),
			in(cell{"TIMEOUT, then old", 0, 300, quiet}, dataVanished),
			in(cell{"NOREPLICAS, then old", 0, 0, quiet}, dataReadOnly),
		},
	},
}
