package cache

import (
	"context"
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
	Manner  string         `json:"manner"`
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
		manners := []string{""}
		if m, several := subject.(Mannered); several {
			manners = m.Manners()
		}
		return measure.Each(manners, "%s", []Subject{subject}, func(manner string, subject Subject) (SteadyRun, error) {
			site := Site{TTL: plan.TTL, LockTTL: s.Plan.LockTTL, Manner: manner}
			return with(ctx, s, subject, plan.Processes, site, func(p *processes) (SteadyRun, error) { return s.steady(ctx, p, subject, manner) })
		})
	})
}

// steady makes the processes use the key. The first miss does not count.
func (s *Suite) steady(ctx context.Context, p *processes, subject Subject, manner string) (r SteadyRun, err error) {
	plan := s.Plan.Steady
	o := order{Key: "hot", Callers: plan.Callers, Load: plan.Load}
	first, err := p.herd(ctx, o)
	if err != nil {
		return r, err
	}
	o.Pace, o.For = plan.Pace, plan.For
	if err := send(p.workers, o); err != nil {
		return r, err
	}
	report, loads, err := p.collect(ctx, p.workers, o)
	if err != nil {
		return r, err
	}
	waits := measure.NewHistogram(report.Waits...).Summary()
	r = SteadyRun{
		Subject: subject.Name(), Manner: manner, Loads: loads - first.Loads,
		Calls: len(report.Waits), Failed: report.Failed, P50: waits.P50, P999: waits.P999,
		Blocked: len(measure.Where(report.Waits, func(wait time.Duration) bool { return wait >= plan.Load/2 })),
	}
	r.PerTTL = float64(r.Loads) / (plan.For.Seconds() / plan.TTL.Seconds())
	s.Tell("%s, hot key, %s: %.2f loads per TTL, p99.9 %.2f ms, %d of %d calls blocked",
		r.Subject, manner, r.PerTTL, float64(r.P999)/1000, r.Blocked, r.Calls)
	return r, nil
}
