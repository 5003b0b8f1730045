package gateway

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// Stats are a Gateway's counters and gauges. Counters start at zero when the Gateway is created, and never decrease. The
// values are not read atomically, so they may be slightly inconsistent with each other.
type Stats struct {
	_ struct{}

	// Connections is the number of clients that are connected now. Connected counts accepted connections, and Refused
	// counts connections that were refused because of the connection limit.
	Connections        int
	Connected, Refused uint64
	// CrowdedOut counts connections that were closed before their login to make room for new connections.
	CrowdedOut uint64
	// Blocked is how many commands are waiting.
	Blocked int
	// Commands counts executed commands. Rejected commands are not included.
	Commands uint64
	// LoginsFailed counts wrong passwords. Unauthorised counts commands that were rejected because the client was not
	// logged in or lacked the permission.
	LoginsFailed, Unauthorised uint64
	// Refusals counts error replies by kind, such as "unknown_script", "expiry" or "quarantine". It has an entry for every
	// kind. It excludes the errors that clients provoke when they explore the server, and error replies of the data server.
	Refusals map[string]uint64
	// Leases is the number of live leases that the gateway has cached. Loads is the number of clients that currently have
	// the right to load a cache value.
	Leases, Loads int
	// ByCommand has an entry for each command that was called.
	ByCommand []CommandStats
}

// CommandStats are the counters of one command.
type CommandStats struct {
	_ struct{}

	// Name is the command's name in lower case.
	Name string
	// Calls counts the executions of the command, and Took is their total duration.
	Calls uint64
	Took  time.Duration
	// Rejected counts calls that were rejected before execution, and Failed counts executions that returned an error.
	Rejected, Failed uint64
}

// counters holds the gateway-wide counters of [Stats]. The per-command counters are in callCounters.
type counters struct {
	connected, refused         atomic.Uint64
	crowdedOut                 atomic.Uint64
	loginsFailed, unauthorised atomic.Uint64
}

// A countedCommand is a command with the counters of one Gateway.
type countedCommand struct {
	*command
	*callCounters
}

// callCounters holds the counters for one command name. Commands with the same name in databases 0 and 1 share them.
type callCounters struct{ calls, took, rejected, failed atomic.Uint64 }

// countedCommands creates the command tables of a Gateway, one per database, and their counters. All maps are keyed by
// command name.
func countedCommands() (databases [2]map[string]*countedCommand, byName map[string]*callCounters) {
	byName = make(map[string]*callCounters)
	for i, all := range []map[string]*command{commands, compatCommands} {
		databases[i] = make(map[string]*countedCommand)
		for name, cmd := range all {
			if byName[name] == nil {
				byName[name] = new(callCounters)
			}
			databases[i][name] = &countedCommand{cmd, byName[name]}
		}
	}
	return databases, byName
}

// Stats returns the counters and gauges. It does no I/O.
func (g *Gateway) Stats() Stats {
	s := Stats{
		Connected:    g.counters.connected.Load(),
		Refused:      g.counters.refused.Load(),
		CrowdedOut:   g.counters.crowdedOut.Load(),
		LoginsFailed: g.counters.loginsFailed.Load(),
		Unauthorised: g.counters.unauthorised.Load(),
		Refusals:     g.refusals.stats(),
		Blocked:      len(g.waitSlots),
		Leases:       g.locks.Len(),
		Loads:        g.caches.size(),
	}
	g.mu.Lock()
	s.Connections = len(g.conns)
	g.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(g.calls)) {
		c := g.calls[name]
		one := CommandStats{
			Name: name, Calls: c.calls.Load(), Took: time.Duration(c.took.Load()),
			Rejected: c.rejected.Load(), Failed: c.failed.Load(),
		}
		if one.Calls+one.Rejected > 0 {
			s.ByCommand = append(s.ByCommand, one)
		}
		s.Commands += one.Calls
	}
	return s
}
