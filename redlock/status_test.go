package redlock_test

import (
	"errors"
	"math/bits"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// nodeStates has one letter for each state of a node:
//
//	a, A  two leases of the holder "a"     -  no key         q  in quarantine, without a key
//	b     a lease of the holder "b"        x  no reply       s  in quarantine, with a key of "b" that may be stale
const nodeStates = "aAb-xqs"

// fleetStates returns all combinations of n states from the given letters, ignoring their order.
func fleetStates(n int, letters string) []string {
	if n == 0 {
		return []string{""}
	}
	var all []string
	for i, first := range letters {
		for _, rest := range fleetStates(n-1, letters[i:]) {
			all = append(all, string(first)+rest)
		}
	}
	return all
}

// mayHaveMajority tries every majority of the nodes, and reports whether one consists only of nodes in the given states.
func mayHaveMajority(fleet, states string) bool {
	for set := range uint(1) << len(fleet) {
		fits := bits.OnesCount(set) > len(fleet)/2
		for i, state := range fleet {
			fits = fits && (set>>i&1 == 0 || strings.ContainsRune(states, state))
		}
		if fits {
			return true
		}
	}
	return false
}

// fleetIn returns a fleet whose nodes are in the given states.
func fleetIn(t *testing.T, states string) *fleet {
	f, values := newFleet(t, len(states)), make(map[rune]string)
	l := f.locker()
	for state, holder := range map[rune]string{'a': "a", 'A': "a", 'b': "b", 's': "b"} {
		lease := mustTry(t, l, "job", redlock.WithHolder(holder))
		synctest.Wait()
		values[state] = f.nodes[0].Keys()[0].Value
		mustRelease(t, lease)
		synctest.Wait()
	}
	values['s'] = values['b']
	for i, state := range states {
		if value := values[state]; value != "" {
			f.nodes[i].Put("job", value, 10*time.Second)
		}
		switch state {
		case 'x':
			f.nodes[i].Kill(true)
		case 'q', 's':
			f.nodes[i].NewRun()
		}
	}
	return f
}

func TestProveStatus_ReportsFreeOnlyIfNoHolderCanHaveMajority(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3, 5} {
		for _, states := range fleetStates(size, nodeStates) {
			synctest.Test(t, func(t *testing.T) {
				l := fleetIn(t, states).locker()
				seen := mayHaveMajority(states, "a") || mayHaveMajority(states, "A") || mayHaveMajority(states, "bs")
				aMayHold, bMayHold := mayHaveMajority(states, "aAxqs"), mayHaveMajority(states, "bxqs")

				status, err := l.Status(t.Context(), "job")
				if unknown := !seen && (aMayHold || bMayHold); status.Held != seen || errors.Is(err, redlock.ErrNoQuorum) != unknown {
					t.Errorf("nodes %s: Status: held %v, error %v; want held %v, unknown %v", states, status.Held, err, seen, unknown)
				}
				_, _, err = l.FindTicket(t.Context(), "job", "a")
				if denied := errors.Is(err, redlock.ErrLost) || errors.Is(err, redlock.ErrHeld); denied == aMayHold {
					t.Errorf("nodes %s: FindTicket: %v, although a possible majority of the holder is %v", states, err, aMayHold)
				}
			})
		}
	}
}

// Reading a lock opens no node, so the node is still closed when its quarantine is over.
func TestStatus_TrustsNodeAfterQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		l := f.locker()
		mustRelease(t, mustTry(t, l, "job"))
		f.each(2, (*memnode.Node).NewRun)
		_, err := l.Status(t.Context(), "job")
		quarantine, is := errors.AsType[*redlock.QuarantineError](err)
		if !is {
			t.Fatalf("Status: %v, want a QuarantineError", err)
		}
		sleep(time.Until(quarantine.Until) - time.Millisecond)
		_, err = l.Recover(t.Context(), "job", redlock.WithHolder("me"))
		wantIs(t, "Recover", err, redlock.ErrNoQuorum)
		sleep(2 * time.Millisecond)
		if mustStatus(t, l).Held {
			t.Error("Status() reports a free lock as held")
		}
		guards, err := l.Guards(t.Context())
		testkit.Must(t, err)
		if guards[0].State == guards[2].State {
			t.Errorf("Status has opened a node: %+v", guards[0])
		}
	})
}
