package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// observations holds everything that a Check has measured. The findings are computed from it without I/O or a clock.
type observations struct {
	Check
	nodes []quorum.NodeExamination
	// guards is empty if the restart guard is off.
	guards []NodeGuard
	// rtts has the shortest round-trip time to each node.
	rtts   []time.Duration
	states []quorum.NodeState
	need   int
}

// nodeFacts holds the observations about one node, which are the input of the node rules.
type nodeFacts struct {
	Check
	quorum.NodeExamination
	clock quorum.ClockState
	guard NodeGuard
	rtt   time.Duration
	// indispensable is true if the other nodes cannot form a quorum without this one.
	indispensable bool
}

// failed returns why the node cannot take part in locking, or nil.
func (s nodeFacts) failed() error {
	switch {
	case s.Tried.Verdict == quorum.Failed && s.Tried.Err != nil:
		return s.Tried.Err
	case s.Err != nil:
		return s.Err
	}
	return nil
}

// nodeRules are the checks that run on every node. Each rule is named after a property that a node should have. The rule
// returns a finding only if the node is known to lack the property.
var nodeRules = []func(nodeFacts) []Finding{
	takesPart, isMaster, isIndependent, keepsKeys, hasMemory, hasMemoryForNames, isPersistent, isNewEnough, allowsDiagnostics, clockRunsRight,
	clockHasNotStepped, repliesInTime, acceptsClient, mayVote, asksForPassword, hidesPassword, usesOneDatabase,
	onGroup(canConfirm), onGroup(hasSpareReplicas), onGroup(hasNoChains), onGroup(hasNotEvicted), onGroup(isInUse),
	onGroup(failsOverInTime), onGroup(hasClusterSettings),
}

func finding(s Severity, code, found, risk, fix string) []Finding {
	return []Finding{{Severity: s, Code: code, Found: found, Risk: risk, Fix: fix}}
}

func (x observations) report() CheckReport {
	r := CheckReport{Spacing: x.spacing()}
	for i := range x.nodes {
		s := x.nodeFacts(i)
		r.Nodes = append(r.Nodes, s.check())
		rules := nodeRules
		if s.IsSentinel {
			rules = []func(nodeFacts) []Finding{isNoSentinel} // the other rules are about servers that store data
		}
		for _, rule := range rules {
			for _, f := range rule(s) {
				f.Node = s.Node
				r.Findings = append(r.Findings, f)
			}
		}
	}
	r.Findings = slices.Concat(r.Findings,
		x.sameServers(), x.fleetSize(), x.quarantines(), x.sameMaxTTL(), x.clockOffsets(), x.oneHost())
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	return r
}

func (x observations) nodeFacts(i int) nodeFacts {
	s := nodeFacts{Check: x.Check, NodeExamination: x.nodes[i], clock: x.states[i].Clock, rtt: x.rtts[i]}
	s.indispensable = len(x.nodes) == x.need
	if i < len(x.guards) {
		s.guard = x.guards[i]
	}
	return s
}

func (s nodeFacts) check() NodeCheck {
	c := NodeCheck{Node: s.Node, RoundTrip: s.rtt, Clock: s.clock, Guard: s.guard, Err: s.failed()}
	if s.Told {
		c.Role, c.RunID, c.Uptime, c.Persistence = s.Role, s.RunID, s.Uptime, s.persistence()
		if s.Version != "" {
			c.Version = s.Product + " " + s.Version
		}
	}
	if g := s.Group; g != nil {
		c.Group = &GroupCheck{Primary: g.Primary, Replicas: g.Declared, Online: g.Online, Tag: g.Tag, Slot: g.Slot}
	}
	return c
}

func (s nodeFacts) persistence() string {
	switch {
	case !s.Told || s.IsSentinel || s.mayRun("INFO") != nil:
		return ""
	case !s.AppendOnly:
		return "none"
	case s.Fsync == "":
		return "unknown"
	}
	return s.Fsync
}

// mayRun returns a finding if the server's user cannot run a command.
func (s nodeFacts) mayRun(command string) []Finding {
	if !slices.Contains(s.Refused, command) {
		return nil
	}
	rule := "+" + strings.ReplaceAll(strings.ToLower(command), " ", "|")
	return finding(Note, "rights", "its user cannot run "+command,
		"problems may be overlooked: "+s.skippedWithout(command),
		"grant the user "+rule+", unless the server has renamed the command, or run the check as another user")
}

func takesPart(s nodeFacts) []Finding {
	err := s.failed()
	if err == nil || len(onGroup(canConfirm)(s)) > 0 { // if canConfirm has a finding, do not report the failure twice
		return nil
	}
	if s.Plain.Answered() {
		found, fix := s.explain(err, "grant its user the missing permission")
		return finding(Fault, "rights", "it does not take part: "+found,
			"it does not vote for locks with fencing tokens", fix+", or use WithoutToken")
	}
	found, fix := s.explain(err, "check the server, its address and the permissions of its user")
	return finding(Fault, "silent", "it does not take part: "+found, "one failure fewer is tolerated", fix)
}

// explain splits a node's error into the Found and Fix texts of a finding. fix is the error's own advice. If the error has
// none, fix is the default text given in usual.
func (s nodeFacts) explain(err error, usual string) (found, fix string) {
	found = strings.TrimPrefix(err.Error(), "node "+s.Node+": ")
	if node, is := errors.AsType[*quorum.NodeError](err); is && node.Advice != "" {
		return strings.TrimSuffix(found, " ("+node.Advice+")"), node.Advice
	}
	return found, usual
}

func isMaster(s nodeFacts) []Finding {
	if s.Role == "" || s.Role == "master" {
		return nil
	}
	fix := "use independent masters, or empty it and run REPLICAOF NO ONE on it"
	if s.Replicated {
		fix = "use an address that always leads to the primary, or a redis+sentinel:// URL"
	}
	return finding(Fault, "replica", "its role is "+s.Role,
		"it cannot vote: it accepts no writes, and copies the locks of another server", fix)
}

func keepsKeys(s nodeFacts) []Finding {
	switch {
	case s.Policy == "" || s.Policy == "noeviction":
		return nil
	case s.Replicated:
		return evictsOnGroup(s)
	case s.MaxMemory > 0:
		return finding(Fault, "eviction",
			fmt.Sprintf("maxmemory-policy is %s, with maxmemory %d: it has evicted %d keys", s.Policy, s.MaxMemory, s.Evicted),
			"two clients may hold one lock: the server may drop a lock that is held", "set maxmemory-policy noeviction")
	}
	return finding(Warning, "eviction", fmt.Sprintf("maxmemory-policy is %s, though maxmemory is not set", s.Policy),
		"two clients may hold one lock, once somebody sets maxmemory", "set maxmemory-policy noeviction")
}

// memoryWarnShare is the share of its maxmemory above which a node gets a warning.
const memoryWarnShare = 0.9

func hasMemory(s nodeFacts) []Finding {
	if s.MaxMemory <= 0 || float64(s.Used) < memoryWarnShare*float64(s.MaxMemory) {
		return nil
	}
	return finding(Warning, "memory", fmt.Sprintf("it uses %d of %d bytes of memory", s.Used, s.MaxMemory),
		"it will refuse to store locks when its memory is full", "raise maxmemory, or store other data elsewhere")
}

const (
	// bytesPerName is the memory that the fencing token counter of one lock name uses. A node keeps the counter for twice
	// the MaxTTL after the last lock on that name.
	bytesPerName = 170
	// minNamesPerSecond is the rate of new lock names for which a node should have enough memory.
	minNamesPerSecond = 1000
)

// hasMemoryForNames checks whether the token counters of lock names that are used only once could fill the node's memory.
func hasMemoryForNames(s nodeFacts) []Finding {
	if s.MaxMemory <= 0 || len(hasMemory(s)) > 0 {
		return nil
	}
	perSecond := float64(s.MaxMemory-s.Used) / (bytesPerName * 2 * s.MaxTTL.Seconds())
	if perSecond >= minNamesPerSecond {
		return nil
	}
	return finding(Note, "names", fmt.Sprintf("its maxmemory is enough for %.0f new lock names per second with a MaxTTL of %v", perSecond, s.MaxTTL),
		"it will refuse to store locks if programs lock more names than that only once each",
		"raise maxmemory, use a shorter MaxTTL, or lock such names with WithoutToken")
}

// isPersistent checks which locks the node would lose in a restart. With the restart guard such a loss only costs time.
// Without the guard, two clients may hold the same lock.
func isPersistent(s nodeFacts) []Finding {
	severity, risk := Note, "none while the restart guard is on; a restart forgets "
	fix := "none needed; appendonly yes preserves fencing tokens if all nodes restart"
	if s.Unguarded {
		severity, risk = Warning, "two clients may hold one lock: a restart forgets "
		fix = "set appendonly yes and appendfsync always, or keep the server away from clients for MaxTTL after each restart"
	}
	switch s.persistence() {
	case "none":
		return finding(severity, "persistence", "it has no append-only file", risk+"the locks that are held", fix)
	case "everysec", "no":
		return finding(severity, "persistence", "appendfsync is "+s.Fsync,
			risk+"the locks of the last second or more if power is lost", fix)
	case "always":
		if s.LazyRewrites {
			return finding(severity, "persistence", "appendfsync is always, but no-appendfsync-on-rewrite is yes",
				risk+"locks if power is lost while the server saves its data or rewrites its file", "set no-appendfsync-on-rewrite no")
		}
	case "unknown":
		return finding(Note, "persistence", "it has an append-only file, but appendfsync is unknown",
			risk+"locks, unless it is always", fix)
	}
	return nil
}

func asksForPassword(s nodeFacts) []Finding {
	if !s.Exposed || !s.NoLogin {
		return nil
	}
	return finding(Warning, "no-password", "it can be reached from other machines, and asks for no password",
		"whoever reaches it can take and delete every lock",
		"set requirepass or a user with a password, and let only programs that lock reach its port")
}

func hidesPassword(s nodeFacts) []Finding {
	if !s.Exposed || !s.PlainLogin {
		return nil
	}
	return finding(Warning, "no-tls", "passwords are sent to it without TLS",
		"whoever can listen on the network learns the password, and can take and delete every lock",
		"use TLS (rediss://), unless the network encrypts by itself")
}

// usesOneDatabase reports keys in other databases of the server, where other clients may be locking.
func usesOneDatabase(s nodeFacts) []Finding {
	found, risk, fix := s.OtherDatabases.Warning()
	if found == "" {
		return nil
	}
	return finding(Warning, "other-databases", found, risk, fix)
}

// minRedisVersion is the oldest major version of Redis that can run the lock's scripts.
const minRedisVersion = 5

func isNewEnough(s nodeFacts) []Finding {
	major, _, _ := strings.Cut(s.Version, ".")
	if v, err := strconv.Atoi(major); err != nil || v >= minRedisVersion {
		return nil
	}
	return finding(Fault, "version", "it runs version "+s.Version,
		"it cannot vote: the lock's scripts need version 5 or later",
		"use a newer server")
}

func allowsDiagnostics(s nodeFacts) []Finding {
	return slices.Concat(s.mayRun("INFO"), s.mayRun("CONFIG GET"), s.mayRun("CLUSTER NODES"))
}

// clockRunsRight checks the node's clock rate against the allowed drift. It subtracts the measurement error from the rate,
// so that it reports only deviations that are certain.
func clockRunsRight(s nodeFacts) []Finding {
	c, allowed := s.clock, s.Drift.Rate
	if !c.Known || math.IsInf(c.RateError, 0) {
		return nil
	}
	wrong := max(math.Abs(c.Rate)-c.RateError, 0)
	found := fmt.Sprintf("its clock runs %+.2f %% (to %.2f %%) relative to this machine's, and %.2f %% is allowed",
		c.Rate*100, c.RateError*100, allowed*100)
	const fix = "check the time synchronisation of both machines (with chrony, set maxslewrate 500), " +
		"or allow for it with WithDrift"
	switch {
	case wrong > allowed && c.Rate > 0:
		return finding(Fault, "clock-rate", found, "two clients may hold one lock: the server drops locks too early", fix)
	case wrong > allowed:
		return finding(Warning, "clock-rate", found,
			"others wait longer than necessary; or it is this machine's clock that is fast", fix)
	case wrong > allowed/2:
		return finding(Warning, "clock-rate", found, "two clients may hold one lock if it gets worse", fix)
	}
	return nil
}

func clockHasNotStepped(s nodeFacts) []Finding {
	if s.clock.Steps == 0 || len(clockRunsRight(s)) > 0 {
		return nil
	}
	return finding(Fault, "clock-step",
		fmt.Sprintf("its clock has jumped ahead %d times while this process was watching", s.clock.Steps),
		"two clients may hold one lock until the next clock check: the server drops locks too early",
		"make time synchronisation slew instead of step; use WithVotes with one more than a majority")
}

func repliesInTime(s nodeFacts) []Finding {
	found := fmt.Sprintf("a round trip takes %v, and the limit is %v", s.rtt.Round(10*time.Microsecond), s.Timeout)
	switch {
	case s.rtt > s.Timeout:
		return finding(Fault, "latency", found, "its votes come too late", "use a longer TTL, or a server that is closer")
	case s.rtt > s.Timeout/2:
		return finding(Warning, "latency", found, "its votes come too late once it is a little slower",
			"use a longer TTL, or a server that is closer")
	}
	return nil
}

// sameServers finds nodes whose addresses lead to the same server. Different tags on one shard of a Cluster are safe, but
// fail together.
func (x observations) sameServers() (found []Finding) {
	for i, n := range x.nodes {
		sameServer := func(other quorum.NodeExamination) bool { return n.RunID != "" && other.RunID == n.RunID }
		sameNode := func(other quorum.NodeExamination) bool { return sameServer(other) && tagOf(other) == tagOf(n) }
		var f []Finding
		if first := slices.IndexFunc(x.nodes[:i], sameNode); first >= 0 {
			f = finding(Fault, "twice", fmt.Sprintf("it is the same server as %s, with run_id %s", x.nodes[first].Node, n.RunID),
				"two clients may hold one lock: one server has two votes", "list each server once")
		} else if first := slices.IndexFunc(x.nodes[:i], sameServer); first >= 0 {
			f = finding(Warning, "same-shard", "its tag is on the same shard as "+x.nodes[first].Node,
				"a failover of that shard takes away both votes for one quarantine, which can stop all locks",
				"move the slot of one tag to another shard; CLUSTER KEYSLOT shows the slot of a tag")
		} else {
			continue
		}
		f[0].Node = n.Node
		found = append(found, f...)
	}
	return found
}

// fleetSize checks that enough nodes work to form a quorum, and notes a fleet of one node or of an even number of nodes.
func (x observations) fleetSize() []Finding {
	n, failed := len(x.nodes), 0
	for i := range x.nodes {
		if x.nodeFacts(i).failed() != nil {
			failed++
		}
	}
	switch {
	case n-failed < x.need:
		return finding(Fault, "no-quorum", fmt.Sprintf("%d of %d nodes take part, and %d are needed", n-failed, n, x.need),
			"nobody gets a lock", "fix the nodes that do not take part")
	case n == 1 && x.nodes[0].Replicated:
		return nil // for a single replicated group, hasSpareReplicas reports the risk instead
	case n == 1:
		return finding(Note, "size", "there is one node", "nobody gets a lock while it is down", "use three or five")
	case n%2 == 0:
		return finding(Note, "size", fmt.Sprintf("there are %d nodes", n),
			fmt.Sprintf("none, but %d would tolerate as many failures", n-1),
			"use an odd number")
	}
	return nil
}

// maxClockOffset is the largest tolerated difference between clocks. Nodes accept a client's time as a fencing token only
// if that time is at most one second ahead of their own.
const maxClockOffset = time.Second

// clockOffsets compares each node's clock, and this machine's clock, with the median of the nodes' clocks.
func (x observations) clockOffsets() (found []Finding) {
	var offsets []time.Duration
	for _, s := range x.states {
		if s.Clock.Known {
			offsets = append(offsets, s.Clock.Offset)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	slices.Sort(offsets)
	median := offsets[len(offsets)/2]
	for _, s := range x.states {
		if off := s.Clock.Offset - median; s.Clock.Known && off.Abs() > maxClockOffset+s.Clock.OffsetError {
			f := finding(Warning, "clock-offset",
				fmt.Sprintf("its clock differs from the others by %v", off.Round(time.Millisecond)),
				"two clients may hold one lock if the clock is corrected by a step forward",
				"check its time synchronisation, and make it slew the clock while locks are held")
			f[0].Node = s.Name
			found = append(found, f...)
		}
	}
	if median.Abs() > maxClockOffset {
		found = append(found, finding(Warning, "clock-offset",
			fmt.Sprintf("this machine's clock differs from those of the nodes by %v", -median.Round(time.Millisecond)),
			"locks may be slower: fencing tokens may take one more round trip", "check this machine's time synchronisation")...)
	}
	return found
}

// oneHost reports a machine that hosts so many of the nodes that no lock can be acquired while it is down.
func (x observations) oneHost() []Finding {
	hosts := make(map[string]int)
	for _, n := range x.nodes {
		if host, _, err := net.SplitHostPort(n.Node); err == nil && !n.Replicated { // skip replicated groups, which span several machines
			hosts[host]++
		}
	}
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		if n := hosts[host]; n > len(x.nodes)-x.need {
			return finding(Note, "one-host", fmt.Sprintf("%d of %d nodes are on %s", n, len(x.nodes), host),
				"nobody gets a lock while that machine is down", "spread them over machines that do not fail together")
		}
	}
	return nil
}
