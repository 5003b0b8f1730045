package doctor

import (
	"cmp"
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
	// deniedName is true if a node has denied access to the default name of the trial lock.
	deniedName bool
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
	// allNew is true if no node has ever voted.
	allNew bool
}

// failed returns why the node cannot take part in locking, or nil.
func (s nodeFacts) failed() error {
	if s.Tried.Answered() {
		return s.Err
	}
	return cmp.Or(s.Tried.Err, s.Err)
}

// nodeRules are the checks that run on every node. Each rule is named after a property that a node should have. The rule
// returns a finding only if the node is known to lack the property.
var nodeRules = []func(nodeFacts) []Finding{
	takesPart, triesFreeLock, isOneServer, isMaster, isIndependent, keepsKeys, hasMemory, hasMemoryForNames, isPersistent, isNewEnough, allowsDiagnostics,
	clockRunsRight, clockHasNotStepped, repliesInTime, acceptsClient, mayVote, asksForPassword, hidesPassword, usesOneDatabase,
	reportsFacts, staysOutOfQuarantine,
	onGroup(hasDistinctReplicas), onGroup(canConfirm), onGroup(hasWorkingReplicas), onGroup(hasSpareReplicas),
	onGroup(hasNoChains), onGroup(hasNotEvicted), onGroup(isInUse), onGroup(survivesReplicaRestart), onGroup(hasClusterSettings), onGroup(hasOwnUser),
	// Would a failover begin, and promote a replica?
	sentinelsReply, sentinelsAgree, sentinelsHaveQuorum, listsEnoughSentinels, sentinelsSeePrimary, sentinelsSeeReplicas, sentinelsCooperate,
	replicasObeySentinels, sentinelsRevealViews, canElect, canPromote, onGroup(failsOverInTime),
	// Would locks work on the new primary?
	onGroup(followsPrimary), findsNewPrimary, onReplicas(acceptsLockUser), onReplicas(acceptsWrites), onReplicas(hasPrimarysTime),
	acceptReplication, onGroup(writesAfterFailover), onGroup(keepsKeysAfterFailover),
}

func finding(s Severity, code, found, risk, fix string) []Finding {
	return []Finding{{Severity: s, Code: code, Found: found, Risk: risk, Fix: fix}}
}

// blindSpot returns a note about something that the check could not see, and that the operator can make visible. what names it.
func blindSpot(code, what, found, risk, fix string) []Finding {
	return append(finding(Note, code, found, risk, fix), unchecked(what)...)
}

// unchecked returns an entry for CheckReport.Unchecked, which has no severity.
func unchecked(what string) []Finding { return []Finding{{Found: what}} }

func (x observations) report() CheckReport {
	r := CheckReport{Spacing: x.spacing()}
	for i := range x.nodes {
		s := x.nodeFacts(i)
		r.Nodes = append(r.Nodes, NodeReport{
			NodeExamination: s.NodeExamination, Persistence: s.persistence(), RoundTrip: s.rtt, Clock: s.clock, Guard: s.guard, Failure: s.failed(),
		})
		rules := nodeRules
		if s.IsSentinel {
			rules = []func(nodeFacts) []Finding{isNoSentinel} // the other rules are about servers that store data
		}
		for _, rule := range rules {
			for _, f := range rule(s) {
				if f.Node = s.Node; f.Severity != 0 {
					r.Findings = append(r.Findings, f)
				} else if !slices.Contains(r.Unchecked, f.Found) {
					r.Unchecked = append(r.Unchecked, f.Found)
				}
			}
		}
	}
	r.Unchecked = append(r.Unchecked, "the settings of other clients")
	r.Findings = slices.Concat(r.Findings,
		x.asksForName(), x.trials(), x.sameServers(), x.fleetSize(), x.quarantines(), x.sameMaxTTL(), x.clockOffsets(), x.oneHost())
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	return r
}

func (x observations) nodeFacts(i int) nodeFacts {
	s := nodeFacts{Check: x.Check, NodeExamination: x.nodes[i], clock: x.states[i].Clock, rtt: x.rtts[i]}
	s.indispensable, s.allNew = len(x.nodes) == x.need, AllNew(x.guards)
	if i < len(x.guards) {
		s.guard = x.guards[i]
	}
	return s
}

func (s nodeFacts) persistence() string {
	switch {
	case !s.Told || s.IsSentinel || s.mayRun("INFO") != nil || slices.Contains(s.Unreported, "aof_enabled"):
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
	return blindSpot("rights", "what "+command+" would show", "the Redis user cannot run "+command,
		"problems may be overlooked: "+s.skippedWithout(command),
		"grant the user "+rule+", or run the check as another user (neither helps if the command is renamed)")
}

func isOneServer(s nodeFacts) []Finding {
	if len(s.Survey.RunIDs) == 0 {
		return nil
	}
	return finding(Fault, "several-servers", "the address leads to several servers (run_id "+strings.Join(s.Survey.RunIDs, " and ")+")",
		"two clients can hold the same lock, one on each server",
		"run only one server behind this address, or give each server an address of its own, and list all of them as nodes")
}

func isMaster(s nodeFacts) []Finding {
	if s.Role == "" || s.Role == "master" {
		return nil
	}
	fix := "use the address of the primary, and declare its replicas; only if this server is meant to be an independent node, " +
		"flush it and run REPLICAOF NO ONE on it"
	switch {
	case s.Watched:
		fix = s.declareGroup()
	case len(s.Sentinels) > 0:
		fix = "wait until the failover is complete and the Sentinels name the new primary"
	case s.Replicated:
		fix = "use an address that always leads to the primary, or a redis+sentinel:// URL"
	}
	risk := "the node grants no locks, because a replica accepts no writes"
	if s.Tried.Answered() || s.Plain.Answered() {
		risk = "two clients can hold the same lock, because this replica accepts writes that its primary never sees"
	}
	return finding(Fault, "replica", "not a primary: the role is "+s.Role, risk, fix)
}

func keepsKeys(s nodeFacts) []Finding {
	if s.Policy == "" || s.Policy == "noeviction" {
		return nil
	}
	const twoHolders = "two clients can hold the same lock "
	risk, laterRisk, fix := twoHolders+"if the server evicts a held lock", twoHolders+"once maxmemory is set",
		"set maxmemory-policy noeviction; if the server is a cache that has to evict, move the locks instead"
	if s.Replicated {
		risk, laterRisk, fix = evictionRisk, "once maxmemory is set, "+evictionRisk, quorum.TermEviction.Remedy()
	}
	if s.MaxMemory > 0 {
		return finding(Fault, "eviction",
			fmt.Sprintf("maxmemory-policy is %s, with maxmemory %d; %d keys were evicted", s.Policy, s.MaxMemory, s.Evicted), risk, fix)
	}
	return finding(Warning, "eviction", fmt.Sprintf("maxmemory-policy is %s, but maxmemory is not set", s.Policy), laterRisk, fix)
}

// memoryWarnShare is the share of its maxmemory above which a node gets a warning.
const memoryWarnShare = 0.9

func isAlmostFull(used, limit int64) bool {
	return limit > 0 && float64(used) >= memoryWarnShare*float64(limit)
}

func hasMemory(s nodeFacts) []Finding {
	if !isAlmostFull(s.Used, s.MaxMemory) {
		return nil
	}
	return finding(Warning, "memory", fmt.Sprintf("memory is almost full: %d of %d bytes are used", s.Used, s.MaxMemory),
		"the node grants no locks once its memory is full", "raise maxmemory, or store other data elsewhere")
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
	return finding(Note, "names", fmt.Sprintf("maxmemory is only enough for %.0f new lock names per second with a MaxTTL of %v", perSecond, s.MaxTTL),
		"at a higher rate, fencing counters fill the memory and the node grants no locks",
		"raise maxmemory, use a shorter MaxTTL, or lock such names with WithoutToken")
}

// isPersistent checks which locks the node would lose in a restart. With the restart guard such a loss only costs time.
// Without the guard, two clients may hold the same lock.
func isPersistent(s nodeFacts) []Finding {
	severity, risk := Note, "none, because the restart guard prevents a second holder when a restart loses "
	fix := "none needed; appendonly yes preserves fencing tokens if all nodes restart"
	if s.Unguarded {
		severity, risk = Warning, "two clients can hold the same lock, because a restart loses "
		fix = "set appendonly yes and appendfsync always, or keep the server away from clients for MaxTTL after each restart"
	}
	switch s.persistence() {
	case "none":
		return finding(severity, "persistence", "no append-only file (AOF)", risk+"the held locks", fix)
	case "everysec", "no":
		return finding(severity, "persistence", "appendfsync is "+s.Fsync,
			risk+"the most recent locks after a power failure", fix)
	case "always":
		if s.LazyRewrites {
			return finding(severity, "persistence", "appendfsync is always, but no-appendfsync-on-rewrite is yes",
				risk+"locks after a power failure during a snapshot or an AOF rewrite", "set no-appendfsync-on-rewrite no")
		}
	case "unknown":
		return finding(Note, "persistence", "the append-only file is on, but appendfsync is unknown",
			risk+"locks unless appendfsync is always", fix)
	}
	return nil
}

func asksForPassword(s nodeFacts) []Finding {
	if !s.Exposed || !s.NoLogin {
		return nil
	}
	return finding(Warning, "no-password", "reachable from other machines without a password",
		"anyone who can connect can acquire or delete any lock",
		"set requirepass or an ACL user with a password, and limit access to the port")
}

func hidesPassword(s nodeFacts) []Finding {
	if !s.Exposed || !s.PlainLogin {
		return nil
	}
	return finding(Warning, "no-tls", "the password is sent without TLS",
		"anyone who can read the network traffic learns the password, and can acquire or delete any lock",
		"use TLS (rediss://), unless the network is already encrypted")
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
	return finding(Fault, "version", "version "+s.Version+" is too old",
		"the node grants no locks, because the lock's scripts need Redis 5 or later",
		"upgrade the server")
}

func allowsDiagnostics(s nodeFacts) []Finding {
	return slices.Concat(s.mayRun("INFO"), s.mayRun("CONFIG GET"), s.mayRun("CLUSTER NODES"), s.mayRun("PUBSUB NUMSUB"))
}

// reportsFacts reports the facts that a service leaves out of INFO. An absent field does not mean that all is well.
func reportsFacts(s nodeFacts) (found []Finding) {
	if slices.Contains(s.Unreported, "connected_slaves") && !s.Replicated {
		found = finding(Warning, "unknown", "INFO does not say whether the server has replicas",
			"if the service fails over to a hidden replica, two clients can hold the same lock",
			"use a plan without replicas, a service that lists its replicas in INFO, or independent servers")
	}
	if slices.Contains(s.Unreported, "maxmemory_policy") {
		found = append(found, finding(Warning, "unknown", "INFO does not say whether the server evicts keys",
			"if it does, held locks can be lost", "check in the service's settings that the eviction policy is noeviction")...)
	}
	if slices.Contains(s.Unreported, "aof_enabled") && s.Unguarded {
		found = append(found, finding(Warning, "unknown", "INFO does not say whether the server has an append-only file",
			"without one, two clients can hold the same lock after a restart", "use the default restart guard")...)
	}
	return found
}

// clockRunsRight checks the node's clock rate against the allowed drift. It subtracts the measurement error from the rate,
// so that it reports only deviations that are certain.
func clockRunsRight(s nodeFacts) []Finding {
	c, allowed := s.clock, s.Drift.Rate
	if !c.Known || math.IsInf(c.RateError, 0) {
		return nil
	}
	wrong := max(math.Abs(c.Rate)-c.RateError, 0)
	found := fmt.Sprintf("clock drift is %+.2f%% (±%.2f%%) relative to this machine, and %.2f%% is allowed",
		c.Rate*100, c.RateError*100, allowed*100)
	const fix = "check the time synchronization of both machines (with chrony, set maxslewrate 500), " +
		"or allow more drift with WithDrift"
	switch {
	case wrong > allowed && c.Rate > 0:
		return finding(Fault, "clock-rate", found, "two clients can hold the same lock, because locks expire too early on this server", fix)
	case wrong > allowed:
		return finding(Warning, "clock-rate", found,
			"locks expire late on this server, so clients wait longer; or this machine's clock is the one that runs fast", fix)
	case wrong > allowed/2:
		return finding(Warning, "clock-rate", found, "two clients can hold the same lock if the drift grows", fix)
	}
	return nil
}

func clockHasNotStepped(s nodeFacts) []Finding {
	if s.clock.Steps == 0 || len(clockRunsRight(s)) > 0 {
		return nil
	}
	return finding(Fault, "clock-step",
		fmt.Sprintf("the clock jumped ahead while it was measured (jumps: %d)", s.clock.Steps),
		"two clients can hold the same lock after a jump, because locks expire too early on this server",
		"configure time synchronization to slew the clock instead of stepping it; set WithVotes to one more than a majority")
}

func repliesInTime(s nodeFacts) []Finding {
	found := fmt.Sprintf("a round trip takes %v, and the limit is %v", s.rtt.Round(10*time.Microsecond), s.Timeout)
	switch {
	case s.rtt > s.Timeout:
		return finding(Fault, "latency", found, "requests to the node time out", "use a longer TTL, or a server that is closer")
	case s.rtt > s.Timeout/2:
		return finding(Warning, "latency", found, "requests to the node time out if it gets slightly slower",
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
			f = finding(Fault, "twice", fmt.Sprintf("the same server as %s (run_id %s)", x.nodes[first].Node, n.RunID),
				"two clients can hold the same lock, because one server counts twice toward the quorum", "list each server once")
		} else if first := slices.IndexFunc(x.nodes[:i], sameServer); first >= 0 {
			f = finding(Warning, "same-shard", "the tag is on the same shard as "+x.nodes[first].Node,
				"a failover of that shard puts both nodes in quarantine, which can stop all locking",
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
		return finding(Fault, "no-quorum", fmt.Sprintf("no quorum: %d of %d nodes are available, and the quorum is %d", n-failed, n, x.need),
			"no lock can be acquired", "fix the faults of the nodes")
	case n == 1 && x.nodes[0].Replicated:
		return nil // for a single replicated group, hasSpareReplicas reports the risk instead
	case n == 1:
		return finding(Note, "size", "there is only one node", "no lock can be acquired while it is down",
			"use three or five nodes for high availability")
	case n%2 == 0:
		return finding(Note, "size", fmt.Sprintf("the number of nodes is even (%d)", n),
			fmt.Sprintf("none, but %d would tolerate the same number of failures", n-1),
			"use an odd number of nodes")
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
				fmt.Sprintf("the clock differs from the other nodes by %v", off.Round(time.Millisecond)),
				"two clients can hold the same lock if the clock is corrected with a jump forward",
				"check the server's time synchronization, and have it slew the clock instead of stepping it")
			f[0].Node = s.Name
			found = append(found, f...)
		}
	}
	if median.Abs() > maxClockOffset {
		found = append(found, finding(Warning, "clock-offset",
			fmt.Sprintf("this machine's clock differs from those of the nodes by %v", -median.Round(time.Millisecond)),
			"acquiring a lock with a fencing token can take an extra round trip", "check this machine's time synchronization")...)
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
		if n := hosts[host]; n > len(x.nodes)-x.need && len(x.nodes) > 1 { // fleetSize reports a single node
			return finding(Note, "one-host", fmt.Sprintf("%d of %d nodes are on %s", n, len(x.nodes), host),
				"no lock can be acquired while that machine is down", "run the nodes on machines that fail independently")
		}
	}
	return nil
}
