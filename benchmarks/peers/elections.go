package peers

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/quorumlock/quorumlock/benchmarks/election"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Leaders returns this project's election, which is the first one, and those with which it is compared.
//
// The elector of Kubernetes' client-go is missing, because it requires hundreds of packages and an API server. By
// default, it replaces a leader 15 s after its last renewal, and its terms have no token.
func Leaders() []election.Subject {
	return []election.Subject{election.Leader(), EtcdElection(), RedsyncLoop()}
}

// role is the name of the role for which all candidates compete.
const role = "benchmark"

// A resigner can end the current term.
type resigner struct{ end atomic.Value } // the context.CancelFunc of the last term

// term returns the context of a new term. It ends when the lease or run ends, or when the candidate resigns.
func (r *resigner) term(run, lease context.Context) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(lease)
	stop := context.AfterFunc(run, end)
	r.end.Store(end)
	return ctx, func() {
		stop()
		end()
	}
}

func (r *resigner) Resign() {
	if end, ok := r.end.Load().(context.CancelFunc); ok {
		end()
	}
}

// EtcdElection returns the election of etcd's client, with one member that this program runs in a separate process.
func EtcdElection() election.Subject {
	return etcdElection{described: described{
		"etcd election", "etcd concurrency.Election on one member, whose sessions live for 2 s at least; the key's revision is the fencing token",
	}}
}

type etcdElection struct {
	described
	etcdHost
}

func (etcdElection) OpenCandidate(_ context.Context, site measure.Site) (election.Candidate, error) {
	client, err := newEtcd(site)
	if err != nil {
		return nil, err
	}
	return &etcdCandidate{client: client, ttl: max(int(site.TTL/time.Second), 1)}, nil
}

type etcdCandidate struct {
	resigner
	client *clientv3.Client
	ttl    int // in seconds
}

// Run uses a new session for each term, because a lost session cannot be used again.
func (c *etcdCandidate) Run(ctx context.Context, lead func(ctx context.Context, token uint64)) error {
	for ctx.Err() == nil {
		session, err := concurrency.NewSession(c.client, concurrency.WithTTL(c.ttl))
		if err != nil {
			return err
		}
		candidacy := concurrency.NewElection(session, role)
		if err := candidacy.Campaign(ctx, "candidate"); err != nil {
			return errors.Join(err, session.Close())
		}
		term, end := c.term(ctx, session.Ctx())
		lead(term, uint64(candidacy.Rev()))
		end()
		_ = candidacy.Resign(context.WithoutCancel(ctx)) // closing the session does the same
		_ = session.Close()                              // a lost session cannot be closed
	}
	return ctx.Err()
}

func (c *etcdCandidate) Close() error { return c.client.Close() }

// RedsyncLoop returns the election that users often write themselves around a lock: acquire, extend every third of the
// TTL, release.
func RedsyncLoop() election.Subject {
	return redsyncLoop{described{
		"redsync loop",
		"a loop around redsync's mutex, with the defaults of redsync and go-redis, which extends it every third of its TTL and leads until the mutex's Until; it has no fencing token",
	}}
}

type redsyncLoop struct{ described }

func (redsyncLoop) OpenCandidate(ctx context.Context, site measure.Site) (election.Candidate, error) {
	client, err := Redsync(false).Open(ctx, site)
	if err != nil {
		return nil, err
	}
	return &redsyncCandidate{Client: client, ttl: site.TTL}, nil
}

type redsyncCandidate struct {
	resigner
	lock.Client
	ttl time.Duration
}

// Run waits for a second after each term, so that others can take the next one, like this project's election.
func (c *redsyncCandidate) Run(ctx context.Context, lead func(ctx context.Context, token uint64)) error {
	for going := true; going; going = measure.Sleep(ctx, time.Second) == nil {
		hold, err := c.Acquire(ctx, role)
		if err != nil {
			return err
		}
		c.serve(ctx, hold.(redsyncHold), lead)
	}
	return ctx.Err()
}

// serve leads for one term.
func (c *redsyncCandidate) serve(ctx context.Context, hold redsyncHold, lead func(ctx context.Context, token uint64)) {
	lease := hold.lease(0)
	term, end := c.term(ctx, lease.Context())
	var extending sync.WaitGroup
	extending.Go(func() {
		third := time.Tick(c.ttl / 3)
		for {
			select {
			case <-third:
				_ = lease.Extend(term) // after an error, the term ends when the lease expires
			case <-term.Done():
				return
			}
		}
	})
	lead(term, 0)
	end()
	extending.Wait()
	_ = lease.Release(context.WithoutCancel(ctx)) // if the release fails, the lease expires
}
