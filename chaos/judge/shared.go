package judge

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// sharedValue is the value of a key that has readers.
const sharedValue = "shared"

// bothRead reports whether two leases are shared, so that they may be valid together.
func bothRead(a, b *attempt) bool { return a.granted.Shared && b.granted.Shared }

// read applies an operation of a shared lease to the model's state, and reports whether the operation is legal.
func (s lockState) read(op lockOp) (legal bool, next lockState) {
	if op.ends {
		legal, s.readers = strings.ContainsRune(s.readers, op.sign), strings.ReplaceAll(s.readers, string(op.sign), "")
		return legal, s
	}
	readers := append([]rune(s.readers), op.sign)
	slices.Sort(readers)
	s.readers = string(readers)
	return s.holders == "", s
}

// WritersGoFirst holds if no writer waits for longer than idle after the leases ahead of it have ended. Ahead of a writer
// are other writers, and readers that arrived no later than lead after the writer did, or after another writer had finished.
// lead is the time that a writer needs to reserve the lock.
//
// A lease ends when it is released or expires, so the invariant also fails if a dead reader blocks a writer beyond its own
// TTL. It requires that a majority of the nodes is healthy at all times, and that no client is paused.
func WritersGoFirst(lead, idle time.Duration) experiment.Invariant {
	about := fmt.Sprintf("a writer waits for at most %v after earlier readers and other writers", idle)
	return newInvariant("writers-first", about, func(h history, report reporter) {
		reads := make(map[experiment.LeaseID]bool)
		for _, e := range h {
			if e.Shared {
				reads[e.ID()] = true
			}
		}
		attempts := attemptsByName(h)
		for _, name := range sortedKeys(attempts) {
			leases := leasesOf(attempts[name])
			for _, writer := range attempts[name] {
				if reads[writer.id] || writer.outcome-writer.begin <= idle {
					continue
				}
				if turn := turnOf(writer, leases, lead); writer.outcome-turn > idle {
					report(turn, fmt.Sprintf("%v had waited for %q since %v, and for %v more after its turn had come",
						writer.id, name, writer.begin, writer.outcome-turn))
				}
			}
		}
	})
}

// turnOf returns when the last of the leases ahead of writer ended; see [WritersGoFirst]. The leases are ordered by acquisition.
func turnOf(writer *attempt, leases []*attempt, lead time.Duration) time.Duration {
	if after := slices.IndexFunc(leases, func(l *attempt) bool { return l.granted.At >= writer.outcome }); after >= 0 {
		leases = leases[:after]
	}
	turn, cutoff := writer.begin, writer.begin+lead
	for _, l := range leases {
		if !l.granted.Shared {
			cutoff = max(cutoff, l.free+lead)
		}
		if !l.granted.Shared || l.begin <= cutoff {
			turn = max(turn, l.free)
		}
	}
	return turn
}
