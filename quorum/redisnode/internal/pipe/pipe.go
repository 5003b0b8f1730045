// Package pipe carries the operations of one node to its server, and their answers back. The documentation of redisnode.Node
// states what it guarantees.
//
// A request enters in submit.go, and waits in the outbox (outbox.go). send.go writes it as part of a batch. receive.go matches each
// reply to the oldest batch in flight on its connection, and delivers the answers; fetch.go decides which goroutine reads.
// timeout.go and drop.go fail the requests that get no reply, unless idle.go sends them again. connect.go, handshake.go, replace.go
// and reconnect.go keep a connection open. tuning.go has all limits and intervals.
//
// On a replicated group, confirm.go follows each batch with its confirmation, and term.go checks the term between batches.
// lanes.go and lanes_order.go add connections, so that requests do not wait for each other's confirmation.
//
// One mutex guards the outbox, the connections and their confirmations. A confirmation is applied in the critical section that
// removes its batch, so it can never count for another batch, although batches and requests are reused.
package pipe

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/starvation"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/upstream"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// Config holds the parts of a Pipe.
type Config struct {
	// Clock is the clock that the operations' NotAfter refers to.
	Clock clock.Clock
	Keys  *wire.Keyspace
	// Source and the Dialer of Connector belong to the pipe, which closes them.
	Source    *upstream.Source
	Connector *conn.Connector
	Explainer explain.Node
	// Replicated is true for a group, of which the client has declared that many Replicas.
	Replicated bool
	Replicas   int
	// BehindSentinelClient is true if the application's Sentinel client dials the server.
	BehindSentinelClient bool
	// LacksCredentials is true if the node looks up its primary, and logs in nowhere.
	LacksCredentials bool
	// HasEmptyHost is true if the node's URL has no host.
	HasEmptyHost bool
}

// A Pipe is the connections of one node, and the requests that wait for them. All methods are safe for concurrent use.
type Pipe struct {
	Config
	// group is nil on a single server, and after SkipTerms.
	group *group
	// unreplicated is nil unless SkipTerms has replaced group.
	unreplicated *unreplicated

	base context.Context // canceled by Close
	stop context.CancelFunc
	// work starts and joins the node's goroutines, including the writer and the reader that carry batches to Redis. The
	// errgroup has no context, so one goroutine's failure cancels no other goroutine. See spawn.
	work errgroup.Group
	// primary is the target of the latest connection for requests, which errors name. It is nil if the address is fixed.
	primary atomic.Pointer[lookup.Candidate]
	// starvation says whether this process is short of CPU time, which changes how batches are formed and replies are read.
	starvation starvation.Detector

	// mu guards all fields below.
	mu        sync.Mutex
	closed    bool
	offset    wire.Offset
	box       outbox
	buffering buffering
	// link is the main connection for requests, or nil while no connection is open.
	link *link
	// hasConnected is true once link has been set.
	hasConnected bool
	// writing is true while a goroutine has the exclusive right to write a batch to link or one of its lanes.
	writing bool
	// joining is true while a goroutine yields in joinRequests.
	joining bool
	timer   *time.Timer
	// timerAt is when timer fires, or zero if timer is not set.
	timerAt time.Time
	// dueAt is a lower bound of the deadlines of all pending requests, or zero if no request is pending.
	dueAt time.Time
	// scriptMissing is true after a NOSCRIPT reply, until the next batch is sent with the script's source.
	scriptMissing bool
	// guard holds the restart guard settings of the latest operation that had any. New connections use them for the
	// handshake.
	guard       *quorum.Guard
	guardClient wire.GuardClient

	opening     opening
	replacement replacement
	reconnector reconnector
	// subscription is the latest connection for announcements, or nil.
	subscription *link

	listeners Listeners
	health    health
}

// New returns a Pipe. It does no I/O.
func New(config Config) *Pipe {
	p := &Pipe{Config: config}
	if config.Replicated {
		p.group, p.box.oneInFlight = newGroup(config.Replicas), true
	}
	p.base, p.stop = context.WithCancel(context.Background())
	return p
}

// Start runs f in a goroutine that Close waits for, with a context that Close cancels. If the pipe is closed, Start does not run f
// and returns false.
func (p *Pipe) Start(f func(context.Context)) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.spawn(func() { f(p.base) })
	}
	return !p.closed
}

// Close implements the method of redisnode.Node.
func (p *Pipe) Close() {
	p.stop()
	p.Connector.Dialer.Stop() // cancels dials in progress
	p.mu.Lock()
	first := !p.closed
	p.closed = true
	if p.timer != nil {
		p.timer.Stop()
	}
	l, successor := p.link, p.replacement.successor
	p.replacement.successor = nil
	p.mu.Unlock()
	if successor != nil {
		successor.Close()
	}
	if first {
		p.drop(l, redis.ErrClosed)
		p.Source.Close()
	}
	_ = p.work.Wait() // always nil; see spawn
	p.Connector.Dialer.Join()
	p.starvation.Close()
}

// spawn runs f in a goroutine that Close waits for. f reports failures to the affected requests rather than to the errgroup.
// The caller holds mu.
func (p *Pipe) spawn(f func()) {
	p.work.Go(func() error {
		f()
		return nil
	})
}

// failure converts err to the error of a request.
func (p *Pipe) failure(err error) error { return p.Explainer.Failure(err, p.primary.Load()) }

// HasConnected reports whether a request may ever have reached the server.
func (p *Pipe) HasConnected() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasConnected
}
