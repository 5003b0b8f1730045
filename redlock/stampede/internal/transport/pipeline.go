package transport

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/starvation"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A Pipeline batches concurrent requests to the data server. A request is sent at once if fewer than maxSenders round trips
// are in flight; otherwise it shares the next round trip with the other queued requests. Ten thousand keys therefore need
// only a few connections and round trips.
//
// Each server of a Cluster has its own queue, so that a hanging server does not delay requests to the other servers.
type Pipeline struct {
	client redis.UniversalClient
	shards Shards
	// yields makes a sender yield the processor before each round trip, so that other runnable goroutines can join it.
	// No sender yields while the process is short of CPU time.
	yields     bool
	starvation starvation.Detector

	mu sync.Mutex
	// queues has the queue of each Cluster server. The map key nil is used for all other kinds of clients, and for requests
	// whose Cluster server is unknown.
	queues map[*redis.Client]*requestQueue
	// senders is the number of sender goroutines of all queues.
	senders int
	// idle is signaled when the last sender exits.
	idle sync.Cond
}

// A requestQueue has the requests that wait to be sent to one server.
type requestQueue struct {
	waiting []Request
	senders int
	// repliedAt is when the server last replied to a round trip of this queue.
	repliedAt time.Time
}

// A Request is one or several commands about one key.
type Request struct {
	Ctx context.Context // the context of the requester
	Key string          // a Redis key of the request, which selects the Cluster server
	// Size is the size of the large arguments or of the expected reply, in bytes.
	Size int
	// Add appends the commands to a go-redis pipeline, just before that pipeline is sent.
	Add func(context.Context, redis.Pipeliner)
	// Done is called once: with nil if each command has its own result, and otherwise with the error of the round trip.
	Done func(err error)
}

const (
	// maxSenders is how many round trips to a server may be in flight.
	maxSenders = 4
	// maxRequests and maxRequestBytes limit one round trip, so that its replies come in time.
	maxRequests     = 1000
	maxRequestBytes = 1 << 20
)

// NewPipeline returns a Pipeline that reports its round trips to s. The caller must call [Pipeline.Close].
func NewPipeline(s Shards) *Pipeline {
	p := &Pipeline{client: s.client, shards: s, queues: make(map[*redis.Client]*requestQueue)}
	p.idle.L = &p.mu
	return p
}

// Do sends a request for a key, and waits for the replies or until ctx is canceled. After an error the caller must not read
// the results of the commands that add has created.
func (p *Pipeline) Do(ctx context.Context, key string, size int, add func(context.Context, redis.Pipeliner)) error {
	done := make(chan error, 1)
	p.Start(Request{Ctx: ctx, Key: key, Size: size, Add: add, Done: func(err error) { done <- err }})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return WaitError(ctx)
	}
}

// WaitError returns the error of a request whose caller has stopped waiting, because ctx is done.
func WaitError(ctx context.Context) error {
	return fmt.Errorf("waiting for the cache's Redis server: %w", context.Cause(ctx))
}

// Start sends a request without waiting for it.
func (p *Pipeline) Start(r Request) {
	p.enqueue(serverOf(r.Ctx, p.client, r.Key), r)
}

// enqueue adds a request to the queue of a server, and starts a sender if the server has fewer than maxSenders.
func (p *Pipeline) enqueue(server *redis.Client, r Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.queues[server]
	if q == nil {
		q = &requestQueue{}
		p.queues[server] = q
	}
	q.waiting = append(q.waiting, r)
	if q.senders < maxSenders {
		q.senders++
		p.senders++
		go p.send(server, q)
	}
}

// serverOf returns the client of the Cluster primary that owns key. It returns nil for other kinds of clients, and if the
// primary is unknown.
func serverOf(ctx context.Context, client redis.UniversalClient, key string) *redis.Client {
	cluster, is := client.(redisscript.Cluster)
	if !is {
		return nil
	}
	server, _ := cluster.MasterForKey(ctx, key) // if the lookup fails, sending the request reports the error
	return server
}

// send sends the requests of a queue until the queue is empty.
func (p *Pipeline) send(server *redis.Client, q *requestQueue) {
	for requests := p.next(server, q); len(requests) > 0; requests = p.next(server, q) {
		ctx := requests[0].Ctx
		if len(requests) > 1 {
			ctx = context.WithoutCancel(ctx)
		}
		sent, epoch := time.Now(), p.shards.Epoch()
		replied, err := p.exchange(ctx, requests)
		p.shards.Observe(ctx, epoch, requests[0].Key, err)
		for _, r := range requests {
			if replied {
				r.Done(nil)
			} else {
				r.Done(err)
			}
		}
		if !IsNoReply(err) {
			p.recordReply(q)
		} else if layer.EndOf(ctx) == nil && !IsReset(err) { // neither a caller's timeout nor a reset means that the server is down
			for _, r := range p.dropWaiting(q, sent) {
				r.Done(err)
			}
		}
	}
}

func (p *Pipeline) recordReply(q *requestQueue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q.repliedAt = time.Now()
}

// dropWaiting removes and returns the queued requests of a server that has not replied to a round trip. Sending them would make
// their callers wait for a second timeout. They are kept if the server has replied to another round trip in the second half of
// the time since sent, because then only one connection has failed.
func (p *Pipeline) dropWaiting(q *requestQueue, sent time.Time) []Request {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.repliedAt.After(sent.Add(time.Since(sent) / 2)) {
		return nil
	}
	dropped := q.waiting
	q.waiting = nil
	return dropped
}

// IsNoReply reports whether err means that a server did not reply, as opposed to replying with an error.
func IsNoReply(err error) bool {
	_, reply := errors.AsType[redis.Error](err)
	return err != nil && !reply
}

// next returns the requests for one round trip. If the queue is empty, next deregisters the calling sender, which must
// exit.
func (p *Pipeline) next(server *redis.Client, q *requestQueue) []Request {
	if p.yields && !p.starvation.Starved() {
		began := time.Now()
		runtime.Gosched()
		p.starvation.Observe(time.Since(began))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for size := 0; n < min(len(q.waiting), maxRequests) && size < maxRequestBytes; n++ {
		size += q.waiting[n].Size
	}
	if n > 0 {
		requests := q.waiting[:n:n]
		q.waiting = q.waiting[n:]
		return requests
	}
	if q.senders--; q.senders == 0 {
		delete(p.queues, server)
	}
	if p.senders--; p.senders == 0 {
		p.idle.Broadcast()
	}
	return nil
}

// exchange sends requests in one round trip. replied is true if each command has its own result or error. If the server
// rejected the connection, the commands have empty replies, and only err reports the failure.
func (p *Pipeline) exchange(ctx context.Context, requests []Request) (replied bool, err error) {
	pipe := p.client.Pipeline()
	for _, r := range requests {
		r.Add(ctx, pipe)
	}
	cmds, err := redisscript.Exec(ctx, p.client, pipe)
	return err == nil || slices.ContainsFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Err() != nil }), err
}

// Close waits until all queued requests have finished and all senders have exited.
func (p *Pipeline) Close() {
	p.starvation.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.senders > 0 {
		p.idle.Wait()
	}
}
