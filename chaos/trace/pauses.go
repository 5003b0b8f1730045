package trace

import (
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// A client that the harness pauses may be between an action and its line, and cannot notice that its lease has expired. So
// the first lines after an injected pause do not show that the client used the lock during the pause.

const remedyForPause = `log when the check or the renewal began in "began_at"`

// wakeUp is how long after a pause a client may log what happened before the pause.
const wakeUp = time.Second

// pauses are the injected pauses that may have hit clients.
type pauses []injection

// pausesOf returns the pauses of clients, and those of package attack.
func pausesOf(h experiment.History) pauses {
	return slices.DeleteFunc(injectionsOf(h), func(i injection) bool {
		attacks := i.kind == experiment.Pause && i.ofAttack()
		return i.kind != experiment.StopClient && !attacks || i.to == math.MaxInt64
	})
}

// names reports whether a pause is known to have hit the client.
func (list pauses) names(client string) bool {
	return slices.ContainsFunc(list, func(p injection) bool { return p.client == client })
}

// between returns a pause of the client between two of its lines, or nil. A pause is recorded a little before and after its
// effect, so only its middle is certain. A pause of an unknown client counts if the second line comes as the pause ends.
func (list pauses) between(client string, first, second time.Duration) *injection {
	for i, p := range list {
		length := p.to - p.from
		if middle := p.from + length/2; first > middle || second < middle {
			continue
		}
		if p.client == client || p.client == "" && second >= p.to-length/4 && second <= p.to+wakeUp {
			return &list[i]
		}
	}
	return nil
}

// delayed reports whether a line may be about an action before a pause. previous is the time of the last such line.
func (list pauses) delayed(client string, previous, at time.Duration) bool {
	return slices.ContainsFunc(list, func(p injection) bool {
		return at <= p.to+wakeUp && pauses{p}.between(client, previous, at) != nil
	})
}

// provesNothing reports whether the lease consists of a grant that may have been logged a whole pause too late.
func (l *lease) provesNothing() bool {
	return l.delayed && l.last == l.granted && l.perhaps == 0 && len(l.writes) == 0
}
