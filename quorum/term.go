package quorum

// A Term describes the term of a [Replicated] node: a period in which one primary has had an unbroken history with a majority
// of its group. Each term begins with a quarantine. Other nodes report the zero Term.
type Term struct {
	// ID identifies the primary and the state of its replication. If two replies have the same ID, they come from the same
	// primary, and no replica has connected in between. A term can have several IDs, one after the other.
	ID string
	// Cause is why the latest term began, or NoTermCause if the client that began it has not recorded that.
	Cause TermCause
	// Pending is why a new term is due, or NoTermCause if none is. A client that takes locks begins the term, whereas an
	// observer only reports it. The group grants no lock while a term is pending, even if it is open.
	Pending TermCause
	// Avoidable is true if the pending term will probably not begin: a replica has connected, but enough others seem to have
	// stayed attached, and only have to confirm that.
	Avoidable bool
	// Repeats is how many terms in a row have begun for Cause, each within ten minutes of the previous one. It is 0 once the
	// latest of them is older than that.
	Repeats int
}

// minRecurrences is the number of terms in a row that points to a lasting problem. Routine maintenance can cause two.
const minRecurrences = 3

// Recurs reports whether quarantines keep recurring for the same cause.
func (t Term) Recurs() bool { return t.Repeats >= minRecurrences }

// IsDue reports whether the next client that takes locks will begin a new term, and with it a quarantine.
func (t Term) IsDue() bool { return t.Pending != NoTermCause && !t.Avoidable }

// A TermCause is an event that begins a [Term].
type TermCause uint8

const (
	// NoTermCause means that there is no such event, or that it is unknown.
	NoTermCause TermCause = iota
	// TermFirstUse means that the server had no record of a term: it is new, was flushed, or has had only clients that
	// declare no replicas.
	TermFirstUse
	// TermNewPrimary means that the primary has a new replication ID, as after a failover, a restart or a finished slot migration.
	TermNewPrimary
	// TermEviction means that the primary has evicted keys.
	TermEviction
	// TermReconnection means that a replica or a backup tool has connected, and no majority is known to have stayed attached.
	TermReconnection
	// TermStatisticsReset means that the primary's counters have fallen, as after CONFIG RESETSTAT.
	TermStatisticsReset
	// TermSlotMigration means that the slot of the group's hash tag is migrating away, or was until the migration was abandoned.
	TermSlotMigration
)

// String returns "first-use", "new-primary", "eviction", "reconnection", "statistics-reset", "slot-migration" or "unknown".
func (c TermCause) String() string {
	switch c {
	case TermFirstUse:
		return "first-use"
	case TermNewPrimary:
		return "new-primary"
	case TermEviction:
		return "eviction"
	case TermReconnection:
		return "reconnection"
	case TermStatisticsReset:
		return "statistics-reset"
	case TermSlotMigration:
		return "slot-migration"
	}
	return "unknown"
}
