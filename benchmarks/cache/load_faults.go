package cache

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
)

// A TroublePlan configures cache stampedes with a fault during the load; [Troubles] lists the faults. A slow load takes
// Slow, which is longer than LockTTL.
type TroublePlan struct {
	Processes int           `json:"processes"`
	Callers   int           `json:"callers"`
	LockTTL   time.Duration `json:"lock_ttl_ns"`
	Slow      time.Duration `json:"slow_ns"`
}

// Troubles names the faults of a load: it takes longer than the lock's TTL, its process is killed, the source fails three
// times, or the caller that started it cancels its context while others wait.
var Troubles = []string{"slow", "killed", "failing", "cancelled"}

// A TroubleRun contains the measurements of one subject with one of the load faults in [Troubles]. If a process is
// killed, waits are measured from its death.
type TroubleRun struct {
	Subject string      `json:"subject"`
	Trouble string      `json:"trouble"`
	Rounds  []HerdRound `json:"rounds"`
}

// Median returns the median of a figure over all rounds.
func (r TroubleRun) Median(of func(HerdRound) float64) float64 { return measure.Median(r.Rounds, of) }

// Troubles measures cache stampedes with each kind of load fault.
func (s *Suite) Troubles(ctx context.Context) ([]TroubleRun, error) {
	plan := s.Plan.Trouble
	round := func(fault string, subject Subject) (HerdRound, error) {
		site := Site{TTL: s.Plan.TTL, LockTTL: plan.LockTTL}
		return with(ctx, s, subject, plan.Processes, site, func(g *workerGroup) (HerdRound, error) { return g.runWithFault(ctx, plan, fault) })
	}
	return measure.Compare(Troubles, "%s", s.loading(), s.Rounds, round, func(fault string, subject Subject, rounds []HerdRound) TroubleRun {
		run := TroubleRun{Subject: subject.Name(), Trouble: fault, Rounds: rounds}
		s.Tell("%s, %s: %.0f loads, the longest wait %.0f ms, %.0f callers failed", run.Subject, fault,
			run.Median(func(r HerdRound) float64 { return float64(r.Loads) }), run.Median(func(r HerdRound) float64 { return float64(r.Max) / 1000 }),
			run.Median(func(r HerdRound) float64 { return float64(r.Failed) }))
		return run
	})
}

func (g *workerGroup) runWithFault(ctx context.Context, plan TroublePlan, fault string) (HerdRound, error) {
	cmd := command{Key: "faulty", Callers: plan.Callers, Load: 50 * time.Millisecond}
	switch fault {
	case "slow":
		cmd.Load = plan.Slow
	case "failing":
		cmd.Fail = 3
	case "killed":
		return g.killed(ctx, cmd)
	case "cancelled":
		return g.cancelled(ctx, cmd)
	}
	return g.runStampede(ctx, cmd)
}

// startLoad makes the first process start a load, and returns once it has started.
func (g *workerGroup) startLoad(ctx context.Context, cmd command) error {
	if err := send(g.workers[:1], cmd); err != nil {
		return err
	}
	for {
		if n, err := g.loads(ctx, cmd.Key); err != nil || n > 0 {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}

// noticeTime is how long the other processes have to notice that a load is in progress.
const noticeTime = 150 * time.Millisecond

func (g *workerGroup) killed(ctx context.Context, cmd command) (HerdRound, error) {
	first := cmd
	first.Load = time.Hour
	if err := g.startLoad(ctx, first); err != nil {
		return HerdRound{}, err
	}
	cmd.Start, cmd.FromStart = measure.Soon(), true
	if err := g.workers[1:].Order(cmd); err != nil {
		return HerdRound{}, err
	}
	time.Sleep(noticeTime)
	g.workers[:1].Kill()
	died := clock.System().Now()
	return g.round(ctx, g.workers[1:], cmd, died.Sub(cmd.Start))
}

func (g *workerGroup) cancelled(ctx context.Context, cmd command) (HerdRound, error) {
	cmd.Load = 2 * noticeTime
	first := cmd
	first.Cancel = noticeTime // only the first caller gives up; the others wait for the load
	if err := errors.Join(g.startLoad(ctx, first), send(g.workers[1:], cmd)); err != nil {
		return HerdRound{}, err
	}
	return g.round(ctx, g.workers, cmd, 0)
}
