package kindspec_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// A row of the specification is one scenario for one entry point, such as Do or the gateway.
type row struct {
	name string
	// run runs the scenario, and describes the result.
	run func(*cell) string
	// want is the result in every cell to which no exception applies.
	want   string
	except []exception
	// nodes is the number of in-memory nodes, if the scenario needs more than three.
	nodes int
	// lateFault means that run starts with healthy nodes, and calls fleet.injectFault itself.
	lateFault bool
}

// An exception replaces a row's expected result for one kind of lock, for one state of the nodes, or for a combination of
// both. The first exception that matches applies.
type exception struct {
	kind, state string
	want        string
	// or is a second acceptable result, for cells whose outcome depends on the order of simultaneous requests.
	or string
	// because gives the reason for a surprising result. It is printed if the cell fails.
	because string
}

// expected returns the result that the row specifies for a cell, in the form of an exception.
func (r row) expected(k kind, s state) exception {
	for _, e := range r.except {
		if cmp.Or(e.kind, k.name) == k.name && cmp.Or(e.state, s.name) == s.name {
			return e
		}
	}
	return exception{want: r.want}
}

// This test checks the rows of the table library in every state of the nodes. It uses in-memory nodes and virtual time,
// except for the states that only real servers can have.
func TestLibrary_MatchesSpecification(t *testing.T) {
	for _, s := range states {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			if s.start != nil {
				checkOnServers(t, library, s)
			} else {
				checkInMemory(t, s, 0)
			}
		})
	}
}

// Each key has a preferred node, to which some requests go first, so it can matter which node has the fault. This test
// repeats the library's rows with the fault on the second and on the third node.
func TestProveLibrary_MatchesSpecificationWithFaultOnAnyNode(t *testing.T) {
	for _, s := range slices.DeleteFunc(slices.Clone(states), func(s state) bool { return s.breakNode == nil }) {
		for _, faulty := range []int{1, 2} {
			t.Run(fmt.Sprintf("%s, node %d", s.name, faulty+1), func(t *testing.T) {
				t.Parallel()
				checkInMemory(t, s, faulty)
			})
		}
	}
}

// eachCell runs a subtest for each row and kind.
func eachCell(t *testing.T, rows []row, test func(*testing.T, row, kind)) {
	for _, r := range rows {
		for _, k := range kinds {
			t.Run(r.name+"/"+k.name, func(t *testing.T) { test(t, r, k) })
		}
	}
}

// checkInMemory checks the library's rows, each on new nodes. faulty is the index of the node that gets the state's fault.
func checkInMemory(t *testing.T, s state, faulty int) {
	eachCell(t, library, func(t *testing.T, r row, k kind) {
		synctest.Test(t, func(t *testing.T) {
			f := newMemoryFleet(t, s, cmp.Or(r.nodes, 3), faulty)
			if !r.lateFault {
				f.injectFault()
			}
			c := newCell(t, f, k, "job")
			compare(c, r, s, c.play(r))
		})
	})
}

// checkOnServers checks rows on one set of real servers. Each cell uses lock names of its own.
//
// On a busy machine a server may miss a deadline, so a cell that reports a timeout is repeated if the machine has stalled.
// Any other wrong result fails at once.
func checkOnServers(t *testing.T, rows []row, s state) {
	f, stalls := newServerFleet(t, s), quorumtest.WatchStalls(t)
	var plays atomic.Int64
	eachCell(t, rows, func(t *testing.T, r row, k kind) {
		t.Parallel()
		stalls.Run(t, 8, func(trial *quorumtest.Trial) {
			c := newCell(t, f, k, fmt.Sprintf("job-%04d", plays.Add(1)))
			if got := c.play(r); reportsTimeout(got) {
				trial.Miss(shortestHarmfulStall, "a reply was late: %s", got)
			} else {
				compare(c, r, s, got)
			}
		})
	})
}

// shortestHarmfulStall is the shortest stall of the test machine that can make a cell time out. The shortest deadline in
// any cell is the gateway's: it has 250 ms to look up a lock, which takes up to three round trips. This constant is a
// third of that deadline.
const shortestHarmfulStall = 80 * time.Millisecond

// reportsTimeout reports whether a result contains one of the words with which the library, the gateway or the command
// reports that nodes did not reply in time.
func reportsTimeout(result string) bool {
	return slices.ContainsFunc([]string{"ErrNoQuorum", "NOQUORUM", "BUSY", "TRYAGAIN", "unavailable"}, func(word string) bool {
		return strings.Contains(result, word)
	})
}

// compare fails the test if got is not the specified result.
func compare(c *cell, r row, s state, got string) {
	e := r.expected(c.kind, s)
	if got == e.want || e.or != "" && got == e.or {
		return
	}
	want := e.want
	if e.because != "" {
		want += " (" + e.because + ")"
	}
	c.t.Errorf("\n got: %s\nwant: %s\n%s", got, want, strings.Join(c.notes.all(), "\n"))
}
