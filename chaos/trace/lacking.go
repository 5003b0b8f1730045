package trace

import (
	"fmt"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Lacking returns which lines a history lacks, without which it may hide an overlap, or "".
//
// An overlap shows only if a line says that the first holder went on. A client may die, or its file may end, before it writes
// one, so a single grant without such a line is no sign that it never does.
func Lacking(h experiment.History) string {
	var (
		grants []string                // the client of each
		lasted = make(map[string]bool) // clients that have said that they still had a lock
	)
	for _, e := range h {
		if e.Kind == experiment.Acquired {
			grants = append(grants, e.Client)
		} else if e.Held {
			lasted[e.Client] = true
		}
	}
	const howLong = `how long a lock was held, as "valid", "renewed" and "released" do`
	switch {
	case len(grants) == 0:
		return "no line says that a lock was granted"
	case len(grants) > 1 && len(lasted) == 0:
		return "no line says " + howLong
	}
	granted := make(map[string]bool)
	for _, client := range grants {
		if granted[client] && !lasted[client] {
			return fmt.Sprintf("no line of %s says %s", client, howLong)
		}
		granted[client] = true
	}
	return ""
}
