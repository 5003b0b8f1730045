package benchmarks

import (
	"cmp"
	"fmt"
	"math"
	"time"
)

// shares are the percentages of a run that each scenario roughly takes. They only serve to estimate the time left.
var shares = map[string]float64{
	"load": 20, "network": 10, "usage": 5, "capacity": 1, "own": 2, "sick": 7, "hand-off": 8, "slow-hand-off": 1, "endure": 1, "held": 7, "cache-hits": 6, "cache-herds": 6,
	"cache-local": 1, "cache-troubles": 2, "cache-steady": 2, "queue-drain": 8, "queue-paced": 3, "queue-killed": 7, "leader-failover": 3,
}

// planLengths are the usual durations of the plans, with all scenarios and all other libraries.
var planLengths = map[string]time.Duration{"full": time.Hour, "published": 25 * time.Minute, "quick": 15 * time.Minute, "tiny": 3 * time.Minute}

// A progress is the position of a run among its scenarios. The zero value means that no scenario is running.
type progress struct {
	name          string
	number, count int
	// began is when the first scenario began, and end is when the last one is expected to end.
	began, end time.Time
}

// begin notes that the i-th scenario begins, and estimates the end of the run. The estimate starts from the usual length of
// the plan, and relies more and more on the time that the finished scenarios have taken.
func (p *progress) begin(plan string, chosen []scenario, i int) {
	now := time.Now()
	p.name, p.number, p.count, p.began = chosen[i].name, i+1, len(chosen), cmp.Or(p.began, now)
	var done, left float64
	for n, s := range chosen {
		if n < i {
			done += shares[s.name]
		} else {
			left += shares[s.name]
		}
	}
	const trust = 0.1 // the usual length weighs as much as this part of a run
	usual := trust * float64(planLengths[plan])
	p.end = now.Add(time.Duration(left * (float64(now.Sub(p.began)) + usual) / (done + 100*trust)))
}

// prefix returns the beginning of a progress line, such as "[2/16 network, about 41m left] ".
func (p *progress) prefix() string {
	if p.count == 0 {
		return ""
	}
	return fmt.Sprintf("[%d/%d %s, about %.0fm left] ", p.number, p.count, p.name, max(math.Ceil(time.Until(p.end).Minutes()), 1))
}
