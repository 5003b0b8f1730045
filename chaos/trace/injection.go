package trace

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// An injection is a fault that the harness has injected.
type injection struct {
	kind         experiment.FaultKind
	client, node string
	from, to     time.Duration
}

// injectionsOf returns the faults of a history. A fault without an end lasts forever, except a wipe, which takes no time.
func injectionsOf(h experiment.History) (list []injection) {
	open := make(map[injection]int)
	for _, e := range h {
		key := injection{kind: e.Fault, client: e.Client, node: e.Node}
		switch e.Kind {
		case experiment.FaultBegan:
			open[key] = len(list)
			if key.from, key.to = e.At, math.MaxInt64; e.Fault == experiment.Wipe {
				key.to = e.At
			}
			list = append(list, key)
		case experiment.FaultEnded:
			if n, began := open[key]; began {
				list[n].to = e.At
			}
		}
	}
	return list
}

// wipes reports whether the fault certainly makes a server forget its keys.
func (i injection) wipes() bool {
	return i.kind == experiment.Wipe || i.kind == experiment.KillWiped || i.kind == experiment.ShutdownWiped
}

// losesData reports whether the fault can make a server forget keys. "restart" is a fault of package attack.
func (i injection) losesData() bool {
	return i.wipes() || i.kind == experiment.Kill || i.kind == experiment.KillByMemory || i.kind == "restart"
}

// ofAttack reports whether package attack has injected the fault. Its targets, such as "pid:4711", may be any client or server.
func (i injection) ofAttack() bool { return strings.Contains(i.node, ":") }

// precedes reports whether the fault began before the lease was granted. A run starts its faults on grants, so a fault just after
// a grant is no cause of it. The times of an attack are less exact.
func (i injection) precedes(l *lease) bool { return i.from <= l.granted || i.ofAttack() }

// heldBack reports whether the fault may have held back the reply that granted the lease. If the client has logged its attempt,
// that must have begun before the fault ended.
func (i injection) heldBack(l *lease) bool {
	began := l.asked == l.granted || l.asked < i.to
	return i.kind == experiment.CutReply && began && (i.client == "" || i.client == l.id.Client) && i.from < l.granted && l.granted-wakeUp <= i.to
}

// affects reports whether the fault was in effect between the two grants, and could affect the first client. The harness
// records a fault a little before or after its effect.
func (i injection) affects(first, next *lease) bool {
	return i.to >= first.granted-raceWindow && i.from <= next.granted+raceWindow && (i.client == "" || i.client == first.id.Client)
}

// injected names the selected faults that affected the two leases.
func (d causeFinder) injected(first, next *lease, selected func(injection) bool) string {
	names := make(map[string]bool)
	for _, i := range d.faults {
		if i.affects(first, next) && selected(i) {
			names[fmt.Sprintf("%s of %s", i.kind, strings.TrimSpace(i.client+" "+i.node))] = true
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(names)), " and ")
}
