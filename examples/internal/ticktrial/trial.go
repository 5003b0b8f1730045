// Package ticktrial runs a job on three machines while the lock servers fail, and counts the ticks that were
// missed or ran twice. The tests of each scheduler supply the machines. Only tests import this package.
package ticktrial

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// lag is how late the last machine starts each tick.
	lag = 150 * time.Millisecond
	// faultInterval is about the time between the recovery from one fault and the next fault.
	faultInterval = 15 * time.Second
)

// A Machine has the settings of one machine, and records what the machine does.
type Machine struct {
	// Nodes are the URLs through which this machine reaches the lock servers.
	Nodes []string
	// MaxTTL is also the TTL. Wait is how long a run may wait for the servers, and Skew how much longer it must keep its lock.
	MaxTTL, Wait, Skew time.Duration
	// Lag is how late the machine must start each tick.
	Lag time.Duration
	// End is the time after the last tick that counts.
	End time.Time
	*record
}

// Open returns a Locker for the machine, which records lost locks. Their names must be JOB:TICK.
func (m *Machine) Open(ctx context.Context) (*redlock.Locker, error) {
	return redlock.Open(ctx, m.Nodes, redlock.WithMaxTTL(m.MaxTTL), redlock.WithTTL(m.MaxTTL), redlock.WithHooks(redlock.Hooks{
		Lost: func(e redlock.LostEvent) {
			_, text, _ := strings.Cut(e.Name, ":")
			if tick, err := time.Parse(time.RFC3339Nano, text); err == nil {
				m.Lost(tick)
			}
		},
	}))
}

// Work is the job.
func (m *Machine) Work(ctx context.Context, tick time.Time) error {
	m.Ran(tick)
	return clock.Sleep(ctx, 200*time.Millisecond)
}

// A Scheduler runs the job on one machine, until ctx is canceled.
type Scheduler func(ctx context.Context, m *Machine) error

// Prove runs the trial for a job whose ticks are the multiples of period, a whole number of seconds. The full form, with
// REDLOCK_PROVE=1, has 200 ticks on each topology. The short form has one restart of one server, and tolerates missed ticks,
// because schedulers drop ticks when a busy machine stalls.
func Prove(t *testing.T, period time.Duration, schedule Scheduler) {
	if os.Getenv("REDLOCK_PROVE") == "" {
		trial{servers: startServers(t, 1), period: period, ticks: 7, maxTTL: time.Second, wait: time.Minute, mayMiss: 6, reportDelay: time.Minute}.run(t, schedule)
		return
	}
	for name, start := range map[string]func(*testing.T) *deployment{
		"one server":    func(t *testing.T) *deployment { return startServers(t, 1) },
		"three servers": func(t *testing.T) *deployment { return startServers(t, 3) },
		"Sentinel":      startSentinel,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			trial{servers: start(t), period: period, ticks: 200, maxTTL: 4 * time.Second, wait: 45 * time.Second, reportDelay: time.Second}.run(t, schedule)
		})
	}
}

type trial struct {
	servers              *deployment
	ticks, mayMiss       int
	period, maxTTL, wait time.Duration
	// reportDelay is how late a holder may report the loss of its lock.
	reportDelay time.Duration
}

// cutOff returns how long the first machine cannot reach the servers, from the first tick.
func (tr trial) cutOff() time.Duration { return 3 * tr.maxTTL }

func (tr trial) run(t *testing.T, schedule Scheduler) {
	tr.servers.bootstrap(t, tr.maxTTL)
	r := newRecord(tr.period, tr.reportDelay)
	ctx, cancel := context.WithCancel(t.Context())
	var machines sync.WaitGroup
	stop := func() {
		cancel()
		machines.Wait()
	}
	defer stop()
	first := time.Now().Add(2 * time.Second).Truncate(tr.period).Add(tr.period) // Open takes up to a second
	end := first.Add(time.Duration(tr.ticks) * tr.period)
	direct := tr.servers.urls(tr.servers.addrs)
	isolated, reconnect := tr.servers.isolatedURLs(t)
	for _, m := range []Machine{{Nodes: isolated}, {Nodes: direct}, {Nodes: direct, Lag: lag}} {
		m.MaxTTL, m.Wait, m.Skew, m.End, m.record = tr.maxTTL, tr.wait, 5*time.Second, end, r
		machines.Go(func() {
			if err := schedule(ctx, &m); err != nil && ctx.Err() == nil {
				t.Errorf("a machine has failed: %v", err)
			}
		})
	}
	time.Sleep(time.Until(first.Add(tr.cutOff())))
	reconnect()
	faults, longest := tr.injectFaults(t, first, end)
	// The last ticks may still wait, and a machine that waits must get its chance to repeat one.
	for r.count(first, tr.ticks).missed > tr.mayMiss && time.Since(end) < tr.wait {
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(tr.maxTTL + time.Second)
	r.close()
	time.Sleep(2 * tr.maxTTL) // holders notice a loss within the TTL
	stop()

	c, duringCutOff := r.count(first, tr.ticks), r.count(first, int(tr.cutOff()/tr.period))
	t.Logf("%d ticks, %d faults of up to %v: %d ticks missed, %d locks lost, %d ticks repeated after a loss, %d repeated otherwise; "+
		"of the ticks while a machine was cut off, %d repeated", tr.ticks, faults, longest.Round(100*time.Millisecond),
		c.missed, c.lost, c.repeatedAfterLoss, c.repeated, duringCutOff.repeated+duringCutOff.repeatedAfterLoss)
	if c.missed > tr.mayMiss || c.repeated > 0 {
		t.Errorf("%d ticks were missed, and %d were repeated although their holder kept the lock", c.missed, c.repeated)
	}
}

// injectFaults makes the servers fail until the last tick: alternately during a tick, before the last machine has started it,
// and between two ticks. It returns the number of faults, and the longest time that the servers took to recover.
func (tr trial) injectFaults(t *testing.T, first, end time.Time) (faults int, longest time.Duration) {
	for tick := first.Add(tr.cutOff() + 2*tr.period); tick.Before(end); faults++ {
		offset := []time.Duration{lag / 2, 700 * time.Millisecond}[faults%2]
		time.Sleep(time.Until(tick.Add(offset)))
		began := time.Now()
		if err := tr.servers.fail(t.Context(), faults); err != nil {
			t.Fatalf("fault %d: %v", faults, err)
		}
		longest = max(longest, time.Since(began))
		tick = time.Now().Add(faultInterval).Truncate(tr.period)
	}
	time.Sleep(time.Until(end))
	return faults, longest
}
