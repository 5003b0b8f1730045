package judge

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// WritesFenced holds if the register behind a lock was never harmed by a client whose lease had ended. It must not
// accept a write whose token is smaller than one that it has seen in a read or an accepted write. It must not accept
// a write that overwrites data which the writer had not read.
//
// The register's events must be in the order in which it carried them out. It must record each one before the next
// operation starts.
var WritesFenced = newInvariant("fenced-register", "the register accepts no stale write and loses no update",
	func(h history, report reporter) { checkRegisters(h, report, report) })

// LostUpdates counts the writes that overwrote data which their writer had not read. It shows what a lock without
// fencing costs.
func LostUpdates(h experiment.History) int {
	updates := 0
	checkRegisters(h, func(time.Duration, string, ...event) {}, func(time.Duration, string, ...event) { updates++ })
	return updates
}

// checkRegisters reports the stale writes that a register took, and the updates that were lost: a write overwrote data
// that its lease had not read. Writes of leases that have read nothing lose no update.
func checkRegisters(h history, stale, lost reporter) {
	var (
		greatest = make(map[string]event)   // the access with the greatest token, by register
		written  = make(map[string]event)   // the last accepted write
		knows    = make(map[leaseOn]string) // the data that a lease has last read or written
	)
	for _, e := range h {
		wrote := e.Kind == experiment.Wrote && e.Held
		if !wrote && e.Kind != experiment.Read {
			continue
		}
		seen, content := greatest[e.Name], written[e.Name]
		if e.Token >= seen.Token {
			greatest[e.Name] = e
		} else if wrote && e.Token != 0 {
			stale(e.At, fmt.Sprintf("the register of %q accepted %q from %v with token %d, after token %d of %v at %v",
				e.Name, e.Data, e.ID(), e.Token, seen.Token, seen.ID(), seen.At), seen, e)
		}
		lease := leaseOn{e.ID(), e.Name}
		if basis, known := knows[lease]; wrote && known && content.Kind != "" && basis != content.Data {
			lost(e.At, fmt.Sprintf("the register of %q lost %q of %v: %v wrote %q without having read it",
				e.Name, content.Data, content.ID(), e.ID(), e.Data), content, e)
		}
		knows[lease] = e.Data
		if wrote {
			written[e.Name] = e
		}
	}
}
