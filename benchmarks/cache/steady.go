package cache

import (
	"context"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A SteadyPlan configures callers that request a hot key every Pace. The measurement lasts For, so the key's TTL
// expires many times.
type SteadyPlan struct {
	Processes int           `json:"processes"`
	Callers   int           `json:"callers"`
	Pace      time.Duration `json:"pace_ns"`
	TTL       time.Duration `json:"ttl_ns"`
	Load      time.Duration `json:"load_ns"`
	For       time.Duration `json:"for_ns"`
}

// A SteadyRun contains the measurements of a hot key whose TTL expires repeatedly.
type SteadyRun struct {
	Subject string         `json:"subject"`
	Manner  string         `json:"manner"` // name of the refresh strategy; see [Mannered]
	Loads   int            `json:"loads"`
	PerTTL  float64        `json:"loads_per_ttl"`
	Calls   int            `json:"calls"`
	Failed  int            `json:"failed"`
	P50     measure.Micros `json:"p50_us"`
	P999    measure.Micros `json:"p999_us"`
	Blocked int            `json:"blocked"` // calls that took at least half as long as a load
}

// Steady measures a hot key whose TTL expires repeatedly.
func (s *Suite) Steady(ctx context.Context) ([]SteadyRun, error) {
	plan := s.Plan.Steady
	return measure.All(s.loading(), func(subject Subject) ([]SteadyRun, error) {
		strategies := []string{""}
		if m, several := subject.(Mannered); several {
			strategies = m.Manners()
		}
		return measure.Each(strategies, "%s", []Subject{subject}, func(strategy string, subject Subject) (SteadyRun, error) {
			site := Site{TTL: plan.TTL, LockTTL: s.Plan.LockTTL, Manner: strategy}
			return with(ctx, s, subject, plan.Processes, site, func(g *workerGroup) (SteadyRun, error) { return s.steady(ctx, g, subject, strategy) })
		})
	})
}

// steady makes the workers request the hot key repeatedly. The initial miss is not counted.
func (s *Suite) steady(ctx context.Context, g *workerGroup, subject Subject, strategy string) (r SteadyRun, err error) {
	plan := s.Plan.Steady
	cmd := command{Key: "hot", Callers: plan.Callers, Load: plan.Load}
	first, err := g.runStampede(ctx, cmd)
	if err != nil {
		return r, err
	}
	cmd.Pace, cmd.For = plan.Pace, plan.For
	if err := send(g.workers, cmd); err != nil {
		return r, err
	}
	report, loads, err := g.collect(ctx, g.workers, cmd)
	if err != nil {
		return r, err
	}
	waits := measure.NewHistogram(report.Waits...).Summary()
	r = SteadyRun{
		Subject: subject.Name(), Manner: strategy, Loads: loads - first.Loads,
		Calls: len(report.Waits), Failed: report.Failed, P50: waits.P50, P999: waits.P999,
		Blocked: len(measure.Where(report.Waits, func(wait time.Duration) bool { return wait >= plan.Load/2 })),
	}
	r.PerTTL = float64(r.Loads) / (plan.For.Seconds() / plan.TTL.Seconds())
	s.Tell("%s, %s: %.2f loads per TTL, p99.9 %.2f ms, %d of %d calls blocked",
		r.Subject, strings.TrimSuffix("hot key, "+strategy, ", "), r.PerTTL, float64(r.P999)/1000, r.Blocked, r.Calls)
	return r, nil
}
