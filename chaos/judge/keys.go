package judge

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// EveryKeyExpires holds if every key on a node, as recorded by [experiment.Found] and [experiment.Changed], had a TTL
// of at most lifetime. Otherwise a lock could outlive its holder for longer than requested. If lifetime is zero, any
// TTL is accepted.
//
// If a node's clock is set back, its keys live longer. Add that to lifetime.
func EveryKeyExpires(lifetime time.Duration) experiment.Invariant {
	about := "every key has a TTL"
	if lifetime > 0 {
		about += fmt.Sprintf(" of at most %v", lifetime)
	}
	return newInvariant("every-key-expires", about, perEvent(func(e event) string {
		value := cmp.Or(e.Next, e.Value) // the one after a hand-over
		switch {
		case e.Kind != experiment.Found && e.Kind != experiment.Changed:
		case e.Remaining < 0:
			return fmt.Sprintf("%q on node %s, with value %q, has no TTL", e.Name, e.Node, value)
		case lifetime > 0 && e.Remaining > lifetime:
			return fmt.Sprintf("%q on node %s, with value %q, expires in %v, later than allowed", e.Name, e.Node, value, e.Remaining)
		}
		return ""
	}))
}

// NoOrphans holds if no lock was left on any node after the clients had stopped, that is, if there is no
// [experiment.Found] between the last [experiment.Ended] and [experiment.Looked]. The search must wait until keys that
// may legitimately remain have expired: those of clients that stopped without a release, and those on nodes that could
// not be reached.
//
// A history without Ended, or without Looked after it, is a violation too.
var NoOrphans = newInvariant("no-orphans", "no key remains after all clients have stopped", func(h history, report reporter) {
	var last time.Duration
	if len(h) > 0 {
		last = h[len(h)-1].At
	}
	end := lastOf(h, experiment.Ended) // keys found earlier may have been in use
	if end < 0 {
		report(last, "the history has no end event, so the nodes were not searched for leftover keys")
		return
	}
	for _, e := range h[end:] {
		if e.Kind == experiment.Found {
			report(e.At, fmt.Sprintf("node %s still has %q with value %q, for %v more", e.Node, e.Name, e.Value, e.Remaining), e)
		}
	}
	if lastOf(h, experiment.Looked) < end {
		report(last, "not all nodes were searched for leftover keys after the run")
	}
})

// OnlyOwnersChangeKeys holds if no client changed a key that held another owner's value, according to the nodes' own
// records ([experiment.Changed]). A release or an extension may only change the client's own value. An acquisition or a
// heal may only store a value where there is none, or the client's own. A hand-over may only replace the value that it
// names, or extend the TTL of the new value. A reader may only change a key that has readers, or create
// one. Changes without a Value are caused by faults and are ignored.
var OnlyOwnersChangeKeys = newInvariant("owner-only", "no client changes a key that another client owns", perEvent(func(e event) string {
	if e.Kind != experiment.Changed || e.Value == "" || mayChange(e) {
		return ""
	}
	return fmt.Sprintf("%s of %q with value %q changed node %s, which had value %q", e.Op, e.Name, e.Value, e.Node, e.Before)
}))

func mayChange(e event) bool {
	switch e.Op {
	case "release", "extend":
		return e.Before == e.Value
	case "shared-acquire", "shared-heal":
		return e.Before == "" || e.Before == sharedValue
	case "shared-release", "shared-extend":
		return e.Before == sharedValue
	case "handover":
		return e.Next != "" && e.Next != e.Value && (e.Before == e.Value || e.Before == e.Next)
	}
	return e.Before == "" || e.Before == e.Value
}
