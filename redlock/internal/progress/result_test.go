package progress

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// A result has the calls of a run, and a sample from each boundary between its phases.
type result struct {
	unit         time.Duration
	crowd        int // the number of additional clients during the fault
	calls        []call
	falseAnswers []string
	samples      [over + 1]sample
}

// These are the indexes of the samples.
const (
	steady  = iota // the fault has lasted for 0.3 units
	halfway        // one unit later
	healed         // another unit later; the fault ends
	settled        // 1.5 units later, which covers a TTL, a quarantine or a visibility timeout
	over           // one unit later
)

// A call is one piece of work. A lane is a set of calls that are judged together, such as those on one name.
type call struct {
	lane       string
	seat       int
	begin, end time.Duration
	err        error
}

// unfinished is the end of a call that is still running.
const unfinished time.Duration = math.MaxInt64

// oneClient is the suffix of a lane whose calls are not meant to be spread over the clients.
const oneClient = "/one"

// errNotJudged is the result of a call that says nothing about progress, for example because its client has crashed.
var errNotJudged = errors.New("the call is not judged")

// A score says how one lane did in one phase.
type score struct {
	done, failed int
	bySeat       [seats]int    // the successes of each regular client
	gap          time.Duration // the longest time without a success
	longest      time.Duration // the longest call, also if it began earlier or has not ended
	err          error         // the latest failure
}

// scores returns the score of each lane between two samples.
func (r *result) scores(first, last int) map[string]*score {
	from, to := r.samples[first].at, r.samples[last].at
	lanes, successes := map[string]*score{}, map[string][]time.Duration{}
	for _, c := range r.calls {
		s := cmp.Or(lanes[c.lane], &score{})
		lanes[c.lane] = s
		if errors.Is(c.err, errNotJudged) || c.end < from || c.begin > to {
			continue
		}
		begin := c.begin
		if first > healed { // waiting during the fault says nothing about the recovery
			begin = max(begin, r.samples[healed].at)
		}
		s.longest = max(s.longest, min(c.end, to)-begin)
		switch {
		case c.end > to:
		case c.err != nil:
			s.failed, s.err = s.failed+1, c.err
		default:
			if s.done++; c.seat < seats {
				s.bySeat[c.seat]++
			}
			successes[c.lane] = append(successes[c.lane], c.end)
		}
	}
	for lane, s := range lanes {
		times := slices.Concat(successes[lane], []time.Duration{from, to})
		slices.Sort(times)
		for i := range times[1:] {
			s.gap = max(s.gap, times[i+1]-times[i])
		}
	}
	return lanes
}

// messages returns how many messages the clients have sent between two samples.
func (r *result) messages(from, to int) int { return r.samples[to].messages - r.samples[from].messages }

// crowding is the factor by which the fault has multiplied the number of clients.
func (r *result) crowding() int { return (seats + r.crowd) / seats }

// describe returns the scores of the two judged phases.
func (r *result) describe() string {
	var text strings.Builder
	for _, phase := range [][2]int{{steady, healed}, {settled, over}} {
		scores := r.scores(phase[0], phase[1])
		for _, lane := range slices.Sorted(maps.Keys(scores)) {
			s := scores[lane]
			fmt.Fprintf(&text, "from %.0fs, %s: done %d %v, failed %d, gap %v, longest call %v, messages %d\n", r.samples[phase[0]].at.Seconds(),
				lane, s.done, s.bySeat, s.failed, s.gap.Round(ms), s.longest.Round(ms), r.messages(phase[0], phase[1]))
		}
	}
	return text.String()
}
