package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

const (
	// maxFailures is the number of consecutive failures after which a server is skipped.
	maxFailures = 3
	// The pause after a failed probe doubles from minProbePause to maxProbePause, so that a short outage is also over soon.
	minProbePause = 2 * time.Millisecond
	maxProbePause = 100 * time.Millisecond
)

// A Breaker is a circuit breaker for any number of servers. From the first failure on, a goroutine probes the server until it
// replies again. After maxFailures consecutive failures of requests or probes, calls skip the server instead of waiting for it.
//
// Invariants:
//   - A failure counts only if its request was sent after the previous failure. Requests that fail together are one event.
//   - A server is skipped only while it is being probed, so that no call has to find out that the server is back.
type Breaker struct {
	clock  clock.Clock
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	probes sync.WaitGroup
	// troubled is true while servers has an entry. It keeps cache hits away from mu.
	troubled atomic.Bool
	// epoch is the current Epoch. It is changed only with mu held.
	epoch atomic.Uint64

	mu sync.Mutex
	// servers has the servers that are being probed.
	servers map[string]*troubledServer
}

// An Epoch is the number of failures that a Breaker has counted. It shows whether a request was sent before or after a failure.
type Epoch uint64

// A troubledServer is a server that is being probed.
type troubledServer struct {
	// failures is the number of failures since the last reply.
	failures int
	// err is the last of these failures, and since is the epoch that it began.
	err   error
	since Epoch
}

// A Probe sends a request to a server, and returns an error if the server is still unavailable. The result must not depend on the
// key of a request that has failed, or that key alone could keep the server skipped.
type Probe func(ctx context.Context) error

// NewBreaker returns a Breaker that skips no server. The caller must call [Breaker.Close].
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
	if s := b.servers[server]; s != nil && s.failures >= maxFailures {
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

// Epoch returns the current epoch. Call it before sending a request whose failure goes to [Breaker.Failed].
func (b *Breaker) Epoch() Epoch { return Epoch(b.epoch.Load()) }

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
}

// Failed records the failure of a request that was sent in the given epoch, and starts to probe the server.
func (b *Breaker) Failed(server string, sent Epoch, err error, p Probe) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() != nil {
		return
	}
	s := b.servers[server]
	if s == nil {
		s = &troubledServer{}
		b.servers[server] = s
		b.troubled.Store(true)
		b.probes.Go(func() { b.probe(server, p) })
	}
	b.count(s, sent, err)
}

// suspect is Failed for an error that may concern only one caller or one connection. It counts only as the first failure, so further
// requests or the probes have to confirm it.
func (b *Breaker) suspect(server string, err error, p Probe) { b.Failed(server, 0, err, p) }

// count counts a failure, unless its request was already in flight at the previous one. The caller holds b.mu.
func (b *Breaker) count(s *troubledServer, sent Epoch, err error) {
	if s.failures == 0 || sent >= s.since {
		s.failures, s.err, s.since = s.failures+1, err, Epoch(b.epoch.Add(1))
	}
}

// probe probes a server until it has replied to a probe or to another request.
func (b *Breaker) probe(server string, p Probe) {
	for pause := minProbePause; ; pause = min(2*pause, maxProbePause) {
		sent := b.Epoch()
		if b.isBack(server, sent, p(b.ctx)) || clock.SleepOn(b.ctx, b.clock, pause, nil) != nil {
			return
		}
	}
}

// isBack records the result of a probe, and reports whether the server works again.
func (b *Breaker) isBack(server string, sent Epoch, err error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.servers[server]; err != nil && s.failures > 0 {
		b.count(s, sent, err)
		return false
	}
	delete(b.servers, server)
	b.troubled.Store(len(b.servers) > 0)
	return true
}

// Close ends the probes and waits for them. Afterwards no server is skipped.
func (b *Breaker) Close() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.probes.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.servers)
	b.troubled.Store(false)
}
