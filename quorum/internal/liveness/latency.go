package liveness

import (
	"sync/atomic"
	"time"
)

// A Latency estimates how long a quorum of the nodes takes to reply. Concurrent updates may overwrite each other, which is
// harmless: the estimates only tune waiting times. The zero value knows no latency yet.
type Latency struct {
	// smoothed is the moving average of the duration of a round, in nanoseconds.
	smoothed atomic.Int64
	// rtt estimates the network round-trip time as the shortest duration of any round, in nanoseconds.
	rtt atomic.Int64
}

// Smoothed returns the moving average, or 0 before the first round.
func (l *Latency) Smoothed() time.Duration { return time.Duration(l.smoothed.Load()) }

// Observe adds how long a quorum took to reply in a round. The first round includes connection setup, so the second round
// overwrites the first one's latency.
func (l *Latency) Observe(round time.Duration) {
	took, old, rtt := int64(round), l.smoothed.Load(), l.rtt.Load()
	if old != 0 && (rtt == 0 || took < rtt) {
		l.rtt.Store(max(1, took))
	}
	switch {
	case rtt == 0:
	case took < old:
		took = (old + took) / 2 // fall faster than rise, so that a slow period does not prolong later waits
	default:
		took = old + (took-old)/8
	}
	l.smoothed.Store(took)
}

// HedgeDelay returns how long to wait for a single node before sending to all nodes, which can reach a quorum even if that
// node hangs. The delay is a few round-trip times, and at most timeout.
func (l *Latency) HedgeDelay(timeout time.Duration) time.Duration {
	if rtt := l.Smoothed(); rtt > 0 {
		return min(4*rtt+MinHedgeDelay, timeout)
	}
	return min(firstHedgeDelay, timeout)
}

// firstHedgeDelay is the result of HedgeDelay until a latency has been measured. It leaves time to connect.
const firstHedgeDelay = 50 * time.Millisecond
