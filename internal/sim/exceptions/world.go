package exceptions

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/machine"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// lockName is the lock for which all owners compete.
	lockName = "job"
	// longTTL is the MaxTTL of most clients, and shortTTL that of the others.
	longTTL, shortTTL = 4 * time.Second, 1500 * time.Millisecond
	// libraryShutdown is how long the client library and the faults may continue in the background after a run.
	libraryShutdown = 15 * time.Second
)

// Each client has its own links to the servers. Lock clients have the numbers below lockClients.
const (
	lockClients    = 3
	observerClient = lockClients
	operatorClient = lockClients + 1
)

func clientName(client int) string {
	switch {
	case client < 0:
		return "a fault"
	case client == observerClient:
		return "the read-only command"
	case client == operatorClient:
		return "the operator"
	}
	return fmt.Sprint("client ", client)
}

// A world has the servers, clients and faults of one run.
type world struct {
	t     *testing.T
	seed  uint64
	judge *judge
	// ctx is canceled at the end of the run.
	ctx    context.Context
	actors sync.WaitGroup
	// started is the number of actors. Only the goroutine that sets up the run starts any.
	started uint64

	servers []*server
	policy  redlock.GuardPolicy
	// losses are the ways in which a crashed server may come back. Some occur more than once, to be more likely.
	losses []loss
	// provocations is the share of calls that meet a fault.
	provocations float64
	// forgottenKeeps and forgottenReleases are the shares of these calls before which a rollback is prepared.
	forgottenKeeps, forgottenReleases float64
	// favorite chooses the call that holders prefer. A run that has many calls of one kind finds the faults that need several.
	favorite int
	// tokenless is true if leases have a token only if their owner asks for it.
	tokenless bool

	mu sync.Mutex
	// calmUntil is the time before which no server crashes.
	calmUntil time.Time
	toClose   []io.Closer
}

// start creates the servers. The clients use the first inUse of them.
func (w *world) start(servers, inUse int, appendOnly bool) {
	w.judge = newJudge(servers)
	w.judge.list = upTo(inUse)
	w.judge.trusted = appendOnly && w.policy == redlock.GuardTrustPersistence
	w.judge.note("%d nodes, guard policy %v, append-only files: %t", inUse, w.policy, appendOnly)
	for i := range servers {
		s := &server{number: i}
		s.Server = fakeredis.New(i, clock.Process(), fakeredis.Config{
			Seed: w.seed, Uptime: time.Hour, AppendOnly: appendOnly,
			Audit:    func(e fakeredis.Execution) { w.judge.changed(i, e) },
			Executed: func(client int, p fakeredis.Process) { w.executed(s, client, p) },
		})
		for client := range operatorClient + 1 {
			s.Link(client).SetWeather(network.Weather{
				Least: 100 * time.Microsecond, Most: 3 * time.Millisecond, TailShare: 0.05, Tail: 15 * time.Millisecond,
			})
		}
		w.servers = append(w.servers, s)
	}
	// The servers learn the longest MaxTTL first, so that every snapshot has it.
	first := w.newLocker(0, w.judge.list, longTTL, 0)
	testkit.Must(w.t, first.Bootstrap(w.ctx))
	testkit.Must(w.t, first.Close())
}

// finish waits for the actors, and closes the clients and servers.
func (w *world) finish() Report {
	w.actors.Wait()
	for _, c := range slices.Backward(w.toClose) {
		_ = c.Close() // some are closed already
	}
	time.Sleep(libraryShutdown)
	for _, s := range w.servers {
		testkit.Must(w.t, s.Close())
	}
	return w.judge.report
}

// repeat starts an actor, which calls step until the run ends.
func (w *world) repeat(step func(r *rng.Rand)) {
	w.started++
	r := rng.New(w.seed, w.started)
	w.actors.Go(func() {
		for w.ctx.Err() == nil {
			step(&r)
		}
	})
}

// sleep waits for d, or until the run ends.
func (w *world) sleep(d time.Duration) { _ = clock.Sleep(w.ctx, d) }

func (w *world) closeLater(c io.Closer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.toClose = append(w.toClose, c)
}

// options returns the options with which a client connects to the nodes.
func (w *world) options(client int, nodes []int) (all []*redis.Options) {
	for _, i := range nodes {
		all = append(all, w.servers[i].Link(client).Options())
	}
	return all
}

// newLocker returns a lock client whose wall clock is ahead by the given time.
func (w *world) newLocker(client int, nodes []int, maxTTL, ahead time.Duration) *redlock.Locker {
	m := machine.New()
	m.WallAhead = ahead
	opts := []redlock.Option{redlock.WithClock(m), redlock.WithGuard(w.policy), redlock.WithMaxTTL(maxTTL), redlock.WithTTL(maxTTL)}
	if w.tokenless {
		opts = append(opts, redlock.WithoutToken())
	}
	locker, err := redlock.New(w.options(client, nodes), opts...)
	if err != nil {
		panic(err) // the options are constants
	}
	w.closeLater(locker)
	return locker
}

// wrongClock returns how far a client's wall clock is ahead.
func wrongClock(r *rng.Rand) time.Duration {
	return oneOf(r, 0, r.Between(-3*time.Second, 3*time.Second), -time.Minute, -24*time.Hour, time.Hour)
}

func oneOf[T any](r *rng.Rand, choices ...T) T { return choices[r.Pick(len(choices))] }

// upTo returns the numbers from 0 to n-1.
func upTo(n int) []int {
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}
	return numbers
}
