package judge

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// Cover counts what a run has done, from its history.
//
// A fault counts if an operation was affected by it ([experiment.FaultMet]). Faults that always take effect, such as a
// step of a clock, count when they start.
func Cover(h experiment.History) experiment.Coverage {
	c := experiment.Coverage{Contended: contendedPermits(h), Faults: make(map[experiment.FaultKind]int)}
	for _, attempts := range attemptsByName(h) {
		c.Acquired += len(leasesOf(attempts))
		c.Contended += contended(attempts)
	}
	began := make(map[experiment.FaultKind]int)
	heirs := make(map[string]bool)
	for _, e := range h {
		countUse(&c, e)
		switch {
		case e.Kind == experiment.Changed && e.Op == "handover":
			heirs[e.Next] = true
		case e.Kind == experiment.FaultMet:
			c.Faults[e.Fault]++
		case e.Kind == experiment.FaultBegan && alwaysEffective(e.Fault):
			began[e.Fault]++
		}
	}
	c.HandedOver = len(heirs)
	for kind, n := range began {
		c.Faults[kind] = max(c.Faults[kind], n)
	}
	return c
}

// countUse counts what clients did with tokens, registers and caches.
func countUse(c *experiment.Coverage, e event) {
	switch {
	case e.Kind == experiment.Acquired && e.Token > 0:
		c.Numbered++
		if e.TokenRaised {
			c.TokenRaised++
		}
	case e.Kind == experiment.Wrote && !e.Held:
		c.Fenced++
	case e.Kind == experiment.LoadBegan:
		c.Loaded++
	case e.Kind == experiment.Served && e.Err == "":
		c.Served++
	}
}

// alwaysEffective reports whether faults of the kind take effect without meeting an operation.
func alwaysEffective(kind experiment.FaultKind) bool {
	switch kind {
	case experiment.Kill, experiment.Pause, experiment.LoseAnnouncements:
		return false
	}
	return kind.Target() != experiment.TargetLinks && kind.Topology() == experiment.Independent
}

// contended counts the leases that overlapped with an attempt or lease of another client.
func contended(attempts []*attempt) int {
	leases := leasesOf(attempts)
	slices.SortFunc(leases, func(a, b *attempt) int { return cmp.Compare(a.free, b.free) })
	var (
		count int
		begun int                              // attempts that began before the end of the lease
		last  = make(map[string]time.Duration) // when the last of them ended, by client
	)
	for _, lease := range leases {
		for ; begun < len(attempts) && attempts[begun].begin < lease.free; begun++ {
			a := attempts[begun]
			last[a.id.Client] = max(last[a.id.Client], a.free)
		}
		for client, end := range last {
			if client != lease.id.Client && end > lease.begin {
				count++
				break
			}
		}
	}
	return count
}

// contendedPermits counts the calls that got a permit after another client had released one meanwhile.
func contendedPermits(h history) int {
	count := 0
	waited := make(map[experiment.LeaseID]bool) // the calls in progress, and whether another client has released a permit since each began
	for _, e := range h {
		switch e.Kind {
		case experiment.PermitInvoked:
			waited[e.ID()] = false
		case experiment.ReleaseInvoked:
			for call := range waited {
				waited[call] = waited[call] || call.Client != e.Client
			}
		case experiment.PermitEnded:
			if waited[e.ID()] && e.Err == "" {
				count++
			}
			delete(waited, e.ID())
		}
	}
	return count
}
