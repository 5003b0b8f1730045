package trace

import (
	"fmt"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Lacking returns which lines a history lacks, without which it may hide an overlap, or "".
//
// An overlap shows only if a line says that the first holder went on. A client may die, or its file may end, before it
// writes one. But not if it is granted the same lock again.
func Lacking(h experiment.History) string {
	var (
		grants  int
		granted = make(map[user]bool)
		again   []string                // clients that were granted a lock again
		lasted  = make(map[string]bool) // clients with a line that says how long they had a lock
	)
	for _, e := range h {
		switch who := (user{e.Client, e.Name}); {
		case e.Kind == experiment.Acquired:
			if grants++; granted[who] {
				again = append(again, e.Client)
			}
			granted[who] = true
		case e.Lease != 0 && e.Kind != experiment.AcquireInvoked && e.Kind != experiment.Refused && e.Err == "": // else a run has killed it
			lasted[e.Client] = true
		}
	}
	const howLong = `how long a lock was held, as "valid", "renewed" and "released" do`
	switch {
	case grants == 0:
		return "no line says that a lock was granted"
	case grants > 1 && len(lasted) == 0:
		return "no line says " + howLong
	}
	for _, client := range again {
		if !lasted[client] {
			return fmt.Sprintf("no line of %s says %s", client, howLong)
		}
	}
	return ""
}
