//go:build unix

package taskqueue_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// faultSeed returns the seed for a test's random faults: the value of REDLOCK_SEEDS, or a random one. The same seed produces
// the same faults, but not the same run, because the timing of the processes differs.
func faultSeed(t *testing.T) uint64 {
	t.Helper()
	seed := rand.Uint64N(1_000_000)
	if text := os.Getenv("REDLOCK_SEEDS"); text != "" {
		if _, err := fmt.Sscan(text, &seed); err != nil {
			t.Fatalf("REDLOCK_SEEDS: %v", err)
		}
	}
	t.Logf("REDLOCK_SEEDS=%d draws the same faults", seed)
	return seed
}

// faults configures the faults of a testbed. When returned as a result, it counts the faults that happened.
type faults struct {
	seed    uint64
	every   time.Duration    // mean interval between faults of workers
	crashes int              // number of times that the queue's server is killed
	clock   *clockshim.Clock // clock is the queue server's clock, which is set forward and back by an hour
	steps   int
	pauses  int // pauses counts suspended workers; killed workers are counted in the ledger
}

// A fault is one random fault of a worker.
type fault struct {
	after  time.Duration // after is the time since the previous fault
	victim *slot
	kill   bool
	step   time.Duration // step, if not 0, changes the server's clock instead of harming a worker
	extra  time.Duration // how long a worker is paused beyond the visibility timeout
}

// draw returns the next random fault. It always takes the same number of values from chance, whichever fields of the fault
// are used later, so that a seed always produces the same sequence of faults.
func (p *testbed) draw(chance *rand.Rand, every time.Duration) fault {
	upTo := func(most time.Duration) time.Duration { return time.Duration(chance.Int64N(int64(most))) }
	return fault{
		after: every/2 + upTo(every), victim: p.slots[chance.IntN(len(p.slots))], kill: chance.IntN(2) == 0,
		extra: upTo(p.spec.Visibility), step: [20]time.Duration{time.Hour, -time.Hour}[chance.IntN(20)],
	}
}

// injectFaults kills and pauses workers at random. It also kills the queue's server f.crashes times, at evenly spaced points
// in the progress through the tasks. The faults continue until stop is called. stop returns how many faults happened.
func (p *testbed) injectFaults(f faults) (stop func() faults) {
	ending, ended := make(chan struct{}), make(chan faults, 1)
	all, err := tasksLeft(p.t, p.client)
	testkit.Must(p.t, err)
	go func() { ended <- p.runFaults(f, all, ending) }()
	stop = sync.OnceValue(func() faults {
		close(ending)
		return <-ended
	})
	p.t.Cleanup(func() { stop() })
	return stop
}

func (p *testbed) runFaults(f faults, all int64, ending <-chan struct{}) (happened faults) {
	var waking sync.WaitGroup
	defer waking.Wait()
	chance := rand.New(rand.NewPCG(f.seed, 0))
	for {
		next := p.draw(chance, f.every)
		select {
		case <-ending:
			if happened.crashes == f.crashes-1 { // on a busy machine, the last tasks can be done between two faults
				happened.crashes++
				p.crash(0)
			}
			return happened
		case <-time.After(next.after):
		}
		share := all * int64(f.crashes-happened.crashes) / int64(f.crashes+1)
		switch n, err := tasksLeft(p.t, p.client); {
		case err == nil && happened.crashes < f.crashes && n <= share:
			happened.crashes++
			p.crash(2 * next.extra)
		case next.step != 0 && f.clock != nil:
			happened.steps++
			if err := f.clock.Step(next.step); err != nil {
				p.t.Error(err)
			}
		case next.kill:
			p.do(next.victim, (*process.Process).Kill)
		default:
			happened.pauses++
			p.do(next.victim, (*process.Process).Suspend)
			waking.Go(func() {
				<-time.After(p.spec.Visibility + next.extra)
				p.do(next.victim, (*process.Process).Resume)
			})
		}
	}
}

// crash kills the queue's server and restarts it after a while with the data that it had written to disk.
func (p *testbed) crash(down time.Duration) {
	if err := p.data.Kill(); err != nil {
		p.t.Error(err)
	}
	<-time.After(down)
	if err := p.data.Restart(context.Background()); err != nil {
		p.t.Error(err)
	}
}

// publishSlowly publishes n tasks one at a time, even while the server is down. Each task has a deduplication key, so
// Publish can be retried until it succeeds.
func (p *testbed) publishSlowly(n int) {
	p.t.Helper()
	producer := producer(p.t, p.client, taskqueue.WithCodec(taskqueue.Raw[string]()))
	pace := time.NewTicker(20 * time.Millisecond)
	defer pace.Stop()
	for i := range n {
		testkit.Eventually(p.t, "Publish succeeds", func() bool {
			_, err := producer.Publish(p.t.Context(), fmt.Sprint("late ", i), taskqueue.Dedupe(fmt.Sprint(i), 1000*time.Hour))
			return err == nil
		})
		<-pace.C
	}
}
