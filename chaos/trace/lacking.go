package trace

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Lacking describes the kinds of lines that a history lacks, and without which an overlap could go unnoticed. It returns ""
// if none are lacking.
//
// An overlap is visible only if a line shows that the first holder kept using the lock. A client may crash, or its file may
// end, before it writes such a line, so one grant without such a line does not mean that the client never writes them.
func Lacking(h experiment.History) string {
	var c eventCounts
	for _, e := range h {
		c.add(e)
	}
	return c.lacking()
}

// An eventCounts counts the kinds of events that the checks depend on.
type eventCounts struct {
	// grants is the number of grants of each client that no kill has ended, and total the number of all grants.
	grants map[string]int
	total  int
	// lasted has the clients that have said that they still had a lock.
	lasted map[string]bool
	// tokens counts the grants of exclusive locks with a token, and writes the writes under such locks.
	tokens, writes int
	fenced         bool // whether any write is
	// cutShort counts the exclusive leases without an end that had not expired when the lock was granted again. firstCutShort
	// is the place of the first one's grant.
	cutShort      int
	firstCutShort string
}

func (c *eventCounts) add(e experiment.Event) {
	if c.grants == nil {
		c.grants, c.lasted = make(map[string]int), make(map[string]bool)
	}
	switch {
	case e.Kind == experiment.Acquired:
		c.grants[e.Client]++
		if c.total++; e.Count < 2 && e.Token != 0 {
			c.tokens++
		}
	case e.Kind == experiment.Lost && e.Err != "": // the harness has killed the client before it could log more
		c.grants[e.Client]--
	case e.Held:
		if c.lasted[e.Client] = true; e.Kind == experiment.Wrote && e.Count < 2 {
			c.writes, c.fenced = c.writes+1, c.fenced || e.Fenced
		}
	}
}

// addCutShort counts the leases of a lock that were cut short. They must be sorted.
func (c *eventCounts) addCutShort(k *lockLeases, clocks time.Duration) {
	for i, l := range k.leases[:max(len(k.leases)-1, 0)] {
		if !l.ended && !l.shared && l.permits == 1 && k.leases[i+1].granted+clocks < l.until {
			c.cutShort, c.firstCutShort = c.cutShort+1, cmp.Or(c.firstCutShort, l.place)
		}
	}
}

func (c *eventCounts) lacking() string {
	const howLong = `how long a lock was held: log "valid", "renewed" or "released" events`
	switch {
	case c.total == 0:
		return `the history has no "granted" event`
	case c.total > 1 && len(c.lasted) == 0:
		return "no event shows " + howLong
	}
	for _, client := range slices.Sorted(maps.Keys(c.grants)) {
		if c.grants[client] > 1 && !c.lasted[client] {
			return fmt.Sprintf("no event of client %s shows %s", Printable(brief(client)), howLong)
		}
	}
	return ""
}
