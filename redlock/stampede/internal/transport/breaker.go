package transport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// maxFailures is the number of consecutive failures after which a server is skipped.
	maxFailures = 3
	// probeInterval is the pause between two probes of a server.
	probeInterval = 100 * time.Millisecond
	// forgetFailuresAfter is how long failures are remembered for a server that is neither used nor probed, such as a server
	// that has left its Cluster.
	forgetFailuresAfter = time.Minute
)

// A Breaker is a circuit breaker for any number of servers. After maxFailures consecutive failures, calls skip the server
// instead of waiting for it, and a goroutine probes it until it replies again.
//
// Invariant: a server is skipped only while it is being probed, so that no call has to find out that the server is back.
type Breaker struct {
	clock  clock.Clock
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	probes sync.WaitGroup
	// troubled is true while servers has an entry. It keeps cache hits away from mu.
	troubled atomic.Bool

	mu      sync.Mutex
	servers map[string]*troubledServer
}

// A troubledServer is a server whose last request got no reply.
type troubledServer struct {
	failures int
	err      error         // the last failure
	at       clock.Instant // time of the last request that got no reply
	probing  bool
}

// A Probe sends a request to a server, and returns an error if the server is still unavailable.
type Probe func(ctx context.Context) error

func NewBreaker(clk clock.Clock) *Breaker {
	b := &Breaker{clock: clk, servers: make(map[string]*troubledServer)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// Skips returns an error, which wraps the last failure, if calls should not wait for the server.
func (b *Breaker) Skips(server string) error {
	if !b.troubled.Load() {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.servers[server]; s != nil && s.probing && s.failures >= maxFailures {
		return skipError{s.err}
	}
	return nil
}

// A skipError means that a request was not sent. It is formatted only on demand, because every call gets one during an outage.
type skipError struct{ last error }

func (e skipError) Error() string { return fmt.Sprintf("skipped after repeated failures: %v", e.last) }
func (e skipError) Unwrap() error { return e.last }

func isSkipped(err error) bool {
	_, is := errors.AsType[skipError](err)
	return is
}

// Replied records that the server works.
func (b *Breaker) Replied(server string) {
	if !b.troubled.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.servers[server]; s != nil {
		s.failures = 0
	}
	now := b.clock.Now()
	maps.DeleteFunc(b.servers, func(_ string, s *troubledServer) bool {
		return !s.probing && (s.failures == 0 || now.Sub(s.at) > forgetFailuresAfter)
	})
	b.troubled.Store(len(b.servers) > 0)
}

// Failed records a failure that no caller has caused.
func (b *Breaker) Failed(server string, err error, p Probe) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.track(server)
	if s.failures, s.err = s.failures+1, err; s.failures >= maxFailures {
		b.startProbing(server, s, p)
	}
}

// suspect records that a caller's deadline passed before the server replied. That is no failure, because the deadline may
// have been too short. But if all callers have such deadlines, only a probe can find out that the server hangs.
func (b *Breaker) suspect(server string, p Probe) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.startProbing(server, b.track(server), p)
}

// track returns the state of a server that has just not replied. The caller holds b.mu.
func (b *Breaker) track(server string) *troubledServer {
	s := b.servers[server]
	if s == nil {
		s = &troubledServer{}
		b.servers[server] = s
		b.troubled.Store(true)
	}
	s.at = b.clock.Now()
	return s
}

// startProbing probes a server until it replies, unless a goroutine already does. The caller holds b.mu.
func (b *Breaker) startProbing(server string, s *troubledServer, p Probe) {
	if s.probing || b.ctx.Err() != nil {
		return
	}
	s.probing = true
	b.probes.Go(func() {
		for clock.SleepOn(b.ctx, b.clock, probeInterval, nil) == nil {
			err := p(b.ctx)
			if err == nil {
				break
			}
			b.Failed(server, err, p)
		}
		b.mu.Lock()
		s.probing = false
		b.mu.Unlock()
		b.Replied(server)
	})
}

// Close ends the probes and waits for them. Afterwards no server is skipped.
func (b *Breaker) Close() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.probes.Wait()
}
