package judge

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A valuePeriod is a period in which a node stored one value for a key. Its end is exact if the value was replaced or deleted. If
// the key expired, the end is only as accurate as the node's clock.
type valuePeriod struct {
	value       string
	from        time.Duration
	least, most time.Duration // the node had the value until least for certain, and no longer than most
}

// states are the values that the nodes had for each key, by its name and by node, in order.
type states map[string]map[string][]valuePeriod

// statesOf follows the nodes' own records ([experiment.Changed]). Nodes may keep keys for up to margin longer or shorter
// than they say.
func statesOf(h history, margin time.Duration) states {
	all := make(states)
	for _, e := range h {
		if e.Kind != experiment.Changed {
			continue
		}
		byNode := all[e.Name]
		if byNode == nil {
			byNode = make(map[string][]valuePeriod)
			all[e.Name] = byNode
		}
		byNode[e.Node] = follow(byNode[e.Node], e, margin)
	}
	return all
}

// follow adds a change to the periods of its key on its node.
func follow(spells []valuePeriod, e event, margin time.Duration) []valuePeriod {
	after := valuePeriod{value: cmp.Or(e.Next, e.Value), from: e.At, least: e.At + e.Remaining - margin, most: e.At + e.Remaining + margin}
	if e.Remaining < 0 {
		after.least, after.most = forever, forever
	}
	if len(spells) > 0 {
		last := &spells[len(spells)-1]
		if e.Before == last.value {
			last.least, last.most = e.At, e.At
			if e.Remaining != 0 && after.value == last.value { // its TTL has changed
				last.least, last.most = max(after.least, e.At), after.most
				return spells
			}
		}
		last.least, last.most = min(last.least, e.At), min(last.most, e.At)
	}
	if e.Remaining == 0 {
		return spells
	}
	return append(spells, after)
}

// during returns the periods on a node that may have touched the time between from and to.
func (s states) during(name, node string, from, to time.Duration) []valuePeriod {
	spells := s[name][node]
	first, _ := slices.BinarySearchFunc(spells, from, func(one valuePeriod, at time.Duration) int { return cmp.Compare(one.most, at) })
	last := first
	for last < len(spells) && spells[last].from <= to {
		last++
	}
	return spells[first:last]
}

// most returns how many nodes had the same value, out of those for which count returns true.
func (s states) most(name string, from, to time.Duration, count func(node string, one valuePeriod) bool) int {
	most, byValue := 0, make(map[string]int)
	for node := range s[name] {
		seen := make(map[string]bool)
		for _, one := range s.during(name, node, from, to) {
			if !seen[one.value] && count(node, one) {
				seen[one.value] = true
				byValue[one.value]++
				most = max(most, byValue[one.value])
			}
		}
	}
	return most
}

// nonBlockingFaults are the faults during which nodes still reply promptly. A clock step is not among them, because the node then
// rejects requests as late.
var nonBlockingFaults = []experiment.FaultKind{
	experiment.ClockRate, experiment.ClientRate, experiment.LoseAnnouncements, experiment.CutSubscriber, experiment.Duplicate,
}

// quarantineEndWait is how long a client may wait for a node whose quarantine ends, before and after that.
const quarantineEndWait = time.Second

// outagesOf returns all times in which a node may not have answered a client at once. Each fault counts as recovery longer
// than it lasts. The end of a quarantine counts like a fault of the client that has noticed it, because its calls may wait
// for that.
func outagesOf(h history, recovery time.Duration) faultTimes {
	outages := slices.DeleteFunc(faultsOf(h), func(f faultTime) bool { return slices.Contains(nonBlockingFaults, f.kind) })
	for i := range outages {
		outages[i].to += recovery
	}
	for _, e := range h {
		if e.Kind == experiment.Quarantined {
			ends := e.At + e.Remaining
			outages = append(outages, faultTime{client: e.Client, from: ends - quarantineEndWait, to: ends + quarantineEndWait})
		}
	}
	return outages
}
