package cache

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
)

// A TroublePlan configures herds whose load goes wrong: it takes Slow, which is longer than LockTTL, its process dies,
// the source fails, or the caller gives up.
type TroublePlan struct {
	Processes int           `json:"processes"`
	Callers   int           `json:"callers"`
	LockTTL   time.Duration `json:"lock_ttl_ns"`
	Slow      time.Duration `json:"slow_ns"`
}

// Troubles are what can go wrong with a load: it takes longer than the lock's TTL, its process is killed, the source
// fails three times, or the caller that started it gives up while others wait.
var Troubles = []string{"slow", "killed", "failing", "cancelled"}

// A TroubleRun contains the measurements of one subject with one kind of trouble. If a process is killed, waits
// are measured from its death.
type TroubleRun struct {
	Subject string      `json:"subject"`
	Trouble string      `json:"trouble"`
	Rounds  []HerdRound `json:"rounds"`
}

// Median returns the median of a figure over all rounds.
func (r TroubleRun) Median(of func(HerdRound) float64) float64 { return measure.Median(r.Rounds, of) }

// Troubles measures herds whose load goes wrong.
func (s *Suite) Troubles(ctx context.Context) ([]TroubleRun, error) {
	plan := s.Plan.Trouble
	round := func(trouble string, subject Subject) (HerdRound, error) {
		site := Site{TTL: s.Plan.TTL, LockTTL: plan.LockTTL}
		return with(ctx, s, subject, plan.Processes, site, func(p *processes) (HerdRound, error) { return p.trouble(ctx, plan, trouble) })
	}
	return measure.Compare(Troubles, "%s", s.loading(), s.Rounds, round, func(trouble string, subject Subject, rounds []HerdRound) TroubleRun {
		run := TroubleRun{Subject: subject.Name(), Trouble: trouble, Rounds: rounds}
		s.Tell("%s, %s: %.0f loads, the longest wait %.0f ms, %.0f callers failed", run.Subject, trouble,
			run.Median(func(r HerdRound) float64 { return float64(r.Loads) }), run.Median(func(r HerdRound) float64 { return float64(r.Max) / 1000 }),
			run.Median(func(r HerdRound) float64 { return float64(r.Failed) }))
		return run
	})
}

func (p *processes) trouble(ctx context.Context, plan TroublePlan, trouble string) (HerdRound, error) {
	o := order{Key: "troubled", Callers: plan.Callers, Load: 50 * time.Millisecond}
	switch trouble {
	case "slow":
		o.Load = plan.Slow
	case "failing":
		o.Fail = 3
	case "killed":
		return p.killed(ctx, o)
	case "cancelled":
		return p.cancelled(ctx, o)
	}
	return p.herd(ctx, o)
}

// lead makes the first process start a load, and returns once it has started.
func (p *processes) lead(ctx context.Context, o order) error {
	if err := send(p.workers[:1], o); err != nil {
		return err
	}
	for {
		if n, err := p.loads(ctx, o.Key); err != nil || n > 0 {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}

// noticeTime is how long the other processes have to notice that a load is in progress.
const noticeTime = 150 * time.Millisecond

func (p *processes) killed(ctx context.Context, o order) (HerdRound, error) {
	first := o
	first.Load = time.Hour
	if err := p.lead(ctx, first); err != nil {
		return HerdRound{}, err
	}
	o.Start, o.FromStart = measure.Soon(), true
	if err := p.workers[1:].Order(o); err != nil {
		return HerdRound{}, err
	}
	time.Sleep(noticeTime)
	p.workers[:1].Kill()
	died := clock.System().Now()
	return p.round(ctx, p.workers[1:], o, died.Sub(o.Start))
}

func (p *processes) cancelled(ctx context.Context, o order) (HerdRound, error) {
	o.Load = 2 * noticeTime
	first := o
	first.Cancel = noticeTime // only the first caller gives up; the others wait for the load
	if err := errors.Join(p.lead(ctx, first), send(p.workers[1:], o)); err != nil {
		return HerdRound{}, err
	}
	return p.round(ctx, p.workers, o, 0)
}
