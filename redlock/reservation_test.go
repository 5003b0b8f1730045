package redlock_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// askAsReader sends an operation of the given kind for the reader "probe" to one node, and returns the verdict.
func askAsReader(t *testing.T, node *memnode.Node, kind quorum.Kind, ttl time.Duration) quorum.Verdict {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	return node.Ask(ctx, []quorum.Op{{Kind: kind, Shared: true, Key: "doc", Value: "probe", TTL: ttl}})[0].Verdict
}

// wantNoReservation fails the test unless every node admits a new reader of "doc".
func wantNoReservation(t *testing.T, f *fleet) {
	t.Helper()
	for _, node := range f.nodes {
		askAsReader(t, node, quorum.Release, 0)
		if verdict := askAsReader(t, node, quorum.Acquire, time.Second); verdict != quorum.Mine {
			t.Errorf("%s answers a new reader with %v, although no writer waits", node.Name(), verdict)
		}
	}
}

// A waitingWriter acquires "doc" in one of the ways in which a writer can wait.
type waitingWriter func(ctx context.Context, l *redlock.Locker) (releaser, error)

var waitingWriters = map[string]waitingWriter{
	"exclusive": func(ctx context.Context, l *redlock.Locker) (releaser, error) { return l.Acquire(ctx, "doc") },
	"permits": func(ctx context.Context, l *redlock.Locker) (releaser, error) {
		return l.Acquire(ctx, "doc", redlock.WithPermits(2))
	},
	"several names": func(ctx context.Context, l *redlock.Locker) (releaser, error) {
		return l.AcquireAll(ctx, []string{"a", "doc"})
	},
}

// blockWriters acquires "doc" and its second permit with a new Locker, so that each of the waitingWriters has to wait. It
// returns the lease on "doc".
func blockWriters(t *testing.T, f *fleet) *redlock.Lease {
	t.Helper()
	l := f.locker()
	mustTry(t, l, redlock.PermitName("doc", 1))
	defer sleep(time.Millisecond) // lets the slower nodes grant the lock, too
	return mustTry(t, l, "doc")
}

// A node that refuses a writer because of a reader reserves the lock for that writer, and admits no new readers. Here only
// one node has a reader, so the writer gets a majority from the other nodes, and none of its attempts fails because of
// readers. The writer must still withdraw its reservation from that one node.
func TestAcquire_WriterThatGotLockDoesNotBlockReadersAfterRelease(t *testing.T) {
	// Each function delays the requests to the node with the reader, or that node's replies. One second exceeds the node
	// timeout.
	delays := map[string]func(slow *memnode.Node){
		"prompt refusal": func(*memnode.Node) {},
		"late request":   func(slow *memnode.Node) { slow.Delay(20*time.Millisecond, 0) },
		"late reply":     func(slow *memnode.Node) { slow.Delay(0, 20*time.Millisecond) },
		"lost reply":     func(slow *memnode.Node) { slow.Delay(0, time.Second) },
	}
	for name, delay := range delays {
		for i := range 5 {
			t.Run(fmt.Sprintf("%s/node %d", name, i+1), func(t *testing.T) {
				inBubbles(t, waitingWriters, func(t *testing.T, f *fleet, acquire waitingWriter) {
					holder, slow := blockWriters(t, f), f.nodes[i]
					time.AfterFunc(100*time.Millisecond, func() {
						slow.Drop("doc")
						askAsReader(t, slow, quorum.Acquire, time.Minute)
						delay(slow)
						releaseOrTimeOut(t, holder)
					})
					lease, err := acquire(t.Context(), f.locker())
					testkit.Must(t, err)
					mustRelease(t, lease)
					sleep(1500 * time.Millisecond)
					slow.Delay(0, 0)
					wantNoReservation(t, f)
					sleep(time.Second) // lets the delayed replies arrive
				})
			})
		}
	}
}

func TestAcquire_WriterThatStopsWaitingDoesNotBlockNewReaders(t *testing.T) {
	stops := map[string]func(*redlock.Locker, context.CancelFunc){
		"canceled": func(_ *redlock.Locker, cancel context.CancelFunc) { cancel() },
		"closed":   func(l *redlock.Locker, _ context.CancelFunc) { _ = l.Close() },
	}
	for name, stop := range stops {
		t.Run(name, func(t *testing.T) {
			inBubbles(t, waitingWriters, func(t *testing.T, f *fleet, acquire waitingWriter) {
				mustRelease(t, blockWriters(t, f))
				sleep(time.Millisecond)
				mustTry(t, f.locker(), "doc", shared)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				// The writer is stopped while its first attempt as a waiter is in flight. The request that withdraws its
				// reservation can therefore reach a node before the attempt that makes the reservation.
				var writer *redlock.Locker
				var stopping atomic.Bool
				writer = f.seen(func(n quorum.Node) quorum.Node {
					return interceptedNode{n, func(askCtx context.Context, batch []quorum.Op) []quorum.Answer {
						if batch[0].Kind == quorum.Acquire && batch[0].Waiter != nil {
							if !stopping.Swap(true) {
								time.AfterFunc(time.Millisecond, func() { stop(writer, cancel) })
							}
							sleep(2 * time.Millisecond)
						}
						return n.Ask(askCtx, batch)
					}}
				})
				if _, err := acquire(ctx, writer); err == nil {
					t.Fatal("the writer got a lock that a reader holds")
				}
				sleep(50 * time.Millisecond)
				wantNoReservation(t, f)
			})
		})
	}
}

// If both readers and writers wait, a release reserves the lock for the first writer on the waiter list. A writer that has
// already timed out must get no such reservation, because it would keep the readers out.
func TestRelease_AdmitsReadersAtOnceIfWaitingWriterHasTimedOut(t *testing.T) {
	inBubbles(t, waitingWriters, func(t *testing.T, f *fleet, acquire waitingWriter) {
		holder := blockWriters(t, f)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := acquire(ctx, f.locker())
		wantIs(t, "the writer", err, context.DeadlineExceeded)
		reader := goAcquire(t.Context(), f.locker(), "doc", shared)
		sleep(200 * time.Millisecond)
		wantAcquiredWithin(t, "the reader", reader, timedRelease(t, holder), time.Millisecond)
		sleep(time.Millisecond)
		wantNoReservation(t, f)
	})
}

func TestAcquire_SendsNoWithdrawRequestIfLockHasNoReaders(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				if batch[0].Kind == quorum.Withdraw {
					t.Errorf("%s got a withdrawal", n.Name())
				}
				return n.Ask(ctx, batch)
			}}
		})
		mustRelease(t, mustAcquire(t, l, "free"))
		holder := mustTry(t, f.locker(), "held")
		time.AfterFunc(time.Second, func() { releaseOrTimeOut(t, holder) })
		mustRelease(t, mustAcquire(t, l, "held"))
	})
}
