package sim

import (
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A node is a server of a simulation. Its faults may overlap: it stays dead until the last kill ends.
type node struct {
	server
	name     string
	recorder *experiment.Recorder
	links    []link

	mu           sync.Mutex
	dead, paused int
	rate         float64
	lostShare    []float64 // shares of announcements that are lost, one per fault
}

// A server is the process of a node.
type server interface {
	Kill(keepData bool)
	Restart()
	Pause()
	Resume()
	Wipe()
	StepClock(d time.Duration)
	SetClockRate(rate float64)
	LoseAnnouncements(share float64) // of announcements
	Close() error
	// look calls tell for every lock that the server stores.
	look(tell func(key, value string, remaining time.Duration))
}

// A replaceable server can be replaced by another one. See [fakeredis.Server.Successor].
type replaceable interface {
	Successor(up time.Duration) (takeOver func())
}

// longUptime is the uptime of servers that were not restarted recently.
const longUptime = time.Hour

// fault starts a fault of the node, and returns a function that ends it.
func (n *node) fault(f experiment.Fault) (func(), error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	met := experiment.Event{Kind: experiment.FaultMet, Node: n.name, Fault: f.Kind}
	record := network.Watch(n.recorder, met, func() int { return n.effects(f.Kind) })
	endFault := func() {}
	old, isReplaceable := n.server.(replaceable)
	switch kind := f.Kind; {
	case kind == experiment.Kill, kind == experiment.KillWiped:
		n.dead++
		n.Kill(kind == experiment.Kill)
		endFault = func() {
			if n.dead--; n.dead == 0 {
				n.Restart()
			}
		}
	case kind == experiment.Wipe:
		n.Wipe()
	case kind == experiment.RollBack && isReplaceable:
		endFault = old.Successor(0)
	case kind == experiment.StandIn && isReplaceable:
		endFault = old.Successor(longUptime)
	case kind == experiment.Pause:
		n.paused++
		n.Pause()
		endFault = func() {
			if n.paused--; n.paused == 0 {
				n.Resume()
			}
		}
	case kind == experiment.LoseAnnouncements:
		n.loseAnnouncements(append(n.lostShare, f.Amount))
		endFault = func() { n.loseAnnouncements(without(n.lostShare, f.Amount)) }
	case kind == experiment.ClockRate:
		n.changeRate(f.Amount - 1)
		endFault = func() { n.changeRate(1 - f.Amount) }
	case kind == experiment.ClockStep:
		n.StepClock(f.By)
	default:
		return nil, fmt.Errorf("%w: %s", experiment.ErrUnsupported, kind)
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		endFault()
		record()
	}, nil
}

// loseAnnouncements sets the shares of announcements that are lost. The caller holds mu, also for the next method.
func (n *node) loseAnnouncements(shares []float64) {
	n.lostShare = shares
	kept := 1.0
	for _, share := range shares {
		kept *= 1 - share
	}
	n.LoseAnnouncements(1 - kept)
}

func (n *node) changeRate(by float64) {
	n.rate += by
	n.SetClockRate(n.rate)
}

// effects counts how often faults of the kind have affected any link. A pause affects all requests.
func (n *node) effects(kind experiment.FaultKind) int {
	sum := 0
	for _, l := range n.links {
		switch kind {
		case experiment.Kill, experiment.KillWiped:
			sum += l.CountIn(0, network.Killed) + l.CountIn(0, faultproxy.Refused)
		case experiment.Pause:
			sum += l.CountIn(faultproxy.ToServer, faultproxy.Delayed)
		case experiment.LoseAnnouncements:
			sum += l.CountIn(0, network.Unheard)
		}
	}
	return sum
}
