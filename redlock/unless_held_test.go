package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// splitDuringQuarantine returns a Locker on three nodes, of which only the first can grant the locks in names. The second
// node has another client's key for each name, which expires after d. The third node is in quarantine.
func splitDuringQuarantine(t *testing.T, d time.Duration, names []string, opts ...redlock.Option) *redlock.Locker {
	f := newFleet(t, 3)
	l := f.seen(func(n quorum.Node) quorum.Node {
		return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
			if batch[0].Kind == quorum.Acquire { // an attempt must not overtake the cleanup of the previous attempt
				sleep(time.Microsecond)
			}
			return n.Ask(ctx, batch)
		}}
	}, opts...)
	mustRelease(t, mustTry(t, l, "warm-up"))
	sleep(time.Millisecond)
	f.nodes[2].Wipe()
	for _, name := range names {
		f.nodes[1].Put(name, "competitor for "+name, d)
	}
	return l
}

func TestTryAcquire_ReportsSplitVoteDuringQuarantine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		splits := 0
		hooks := redlock.Hooks{Split: func(redlock.SplitEvent) { splits++ }}
		l := splitDuringQuarantine(t, time.Minute, []string{"job"}, redlock.WithHooks(hooks))
		_, err := l.TryAcquire(t.Context(), "job")
		wantIs(t, "TryAcquire", err, redlock.ErrSplitVote)
		wantIs(t, "TryAcquire", err, redlock.ErrNoQuorum)
		if quarantine, is := errors.AsType[*redlock.QuarantineError](err); !is || !quarantine.Split || errors.Is(err, redlock.ErrHeld) {
			t.Fatalf("TryAcquire: %v, want a QuarantineError with Split, and no ErrHeld", err)
		}
		if strings.Contains(err.Error(), "bootstrap") {
			t.Errorf("the error advises a bootstrap, although a majority votes: %v", err)
		}
		if s := l.Stats(); splits != 1 || s.MissedSplit != 1 || s.MissedQuarantined != 0 {
			t.Errorf("Split hook called %d times, MissedSplit %d, MissedQuarantined %d; want 1, 1, 0", splits, s.MissedSplit, s.MissedQuarantined)
		}
	})
}

// One of three nodes is in quarantine, and another has a different client's keys. If those keys disappear after 20 ms,
// like the keys of a competitor's failed attempt, the call must retry and get the lock. If the keys stay, like those of a
// holder, the call must give up with ErrSplitVote.
func TestAcquireUnlessHeld_RetriesBriefSplitVoteButNotLastingOneDuringQuarantine(t *testing.T) {
	names := []string{"job", redlock.PermitName("job", 1)}
	acquireWith := func(opts ...redlock.AcquireOption) func(context.Context, *redlock.Locker) error {
		return func(ctx context.Context, l *redlock.Locker) error {
			_, err := l.AcquireUnlessHeld(ctx, "job", opts...)
			return err
		}
	}
	kinds := map[string]func(context.Context, *redlock.Locker) error{
		"exclusive": acquireWith(),
		"shared":    acquireWith(redlock.WithShared()),
		"permits":   acquireWith(redlock.WithPermits(2)),
		"several names": func(ctx context.Context, l *redlock.Locker) error {
			_, err := l.TryAcquireAll(ctx, names)
			return err
		},
	}
	for kind, acquire := range kinds {
		t.Run(kind+"/competitor", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testkit.Must(t, acquire(t.Context(), splitDuringQuarantine(t, 20*time.Millisecond, names)))
			})
		})
		t.Run(kind+"/holder", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := splitDuringQuarantine(t, time.Minute, names)
				start := time.Now()
				wantIs(t, "acquire", acquire(t.Context(), l), redlock.ErrSplitVote)
				if took := time.Since(start); took > 3*time.Second {
					t.Errorf("the call returned after %v, want at most 3s", took)
				}
			})
		})
	}
}

// The holders of the permits have their keys on two of three nodes, and one of those two nodes is down. So each held
// permit is visible on only one node, and AcquireUnlessHeld must still treat it as held.
func TestAcquireUnlessHeld_TreatsPermitsAsHeldWhileOneOfTheirNodesIsDown(t *testing.T) {
	tests := map[string]struct {
		permits, held int
		want          error
	}{
		"both permits are held":     {2, 2, redlock.ErrHeld},
		"all 200 permits are held":  {200, 200, redlock.ErrHeld},
		"one permit of 200 is free": {200, 199, nil},
	}
	for name, tc := range tests {
		// A scan reads one node first, which may be the node with the keys or the node without them.
		for withKeys := range 2 {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFleet(t, 3)
					l := f.locker()
					mustRelease(t, mustTry(t, l, "warm-up"))
					for slot := range tc.held {
						permit := redlock.PermitName("pool", slot)
						f.nodes[withKeys].Put(permit, "holder of "+permit, time.Minute)
					}
					f.nodes[2].Kill(true)
					start := time.Now()
					_, err := l.AcquireUnlessHeld(t.Context(), "pool", redlock.WithPermits(tc.permits))
					wantIs(t, "AcquireUnlessHeld", err, tc.want)
					if took, attempts := time.Since(start), l.Stats().Attempts-1; took > 10*time.Second || tc.want == nil && attempts > 1 {
						t.Errorf("the call returned after %v and %d attempts, want at most 10s, and one attempt if a permit is free", took, attempts)
					}
				})
			})
		}
	}
}

func TestAcquireUnlessHeld_GivesUpAfterMaxWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3)
		f.nodes[0].Put("job", "left by a dead client", time.Minute)
		f.nodes[1].Put("job", "left by another dead client", time.Minute)
		l := f.locker()
		for _, maxWait := range []time.Duration{0, 5 * time.Second} {
			start := time.Now()
			_, err := l.AcquireUnlessHeld(t.Context(), "job", redlock.WithMaxWait(maxWait))
			for _, want := range []error{context.DeadlineExceeded, redlock.ErrSplitVote, redlock.ErrHeld} {
				wantIs(t, "AcquireUnlessHeld", err, want)
			}
			if took := time.Since(start); took != maxWait {
				t.Errorf("the call returned after %v, want %v", took, maxWait)
			}
		}
	})
}

// Two nodes have keys of different dead clients, and one node is in quarantine, so no client can win until a key expires or the
// quarantine ends. Which failure an attempt sees depends on which node replies last.
func TestAcquireUnlessHeld_ReturnsQuarantineErrorIfStaleKeysAndQuarantinePreventMajority(t *testing.T) {
	inBubbles(t, map[string]int{"a node with a key is slow": 1, "the node in quarantine is slow": 4}, func(t *testing.T, f *fleet, slow int) {
		l := f.locker()
		mustRelease(t, mustTry(t, l, "other"))
		f.nodes[4].Wipe()
		f.nodes[0].Put("job", "first", 25*time.Second)
		f.nodes[1].Put("job", "second", 25*time.Second)
		f.nodes[slow].Delay(0, 2*time.Millisecond)
		start := time.Now()
		_, err := l.AcquireUnlessHeld(t.Context(), "job")
		if _, is := errors.AsType[*redlock.QuarantineError](err); !is || time.Since(start) > 10*time.Second {
			t.Errorf("AcquireUnlessHeld returned %v after %v, want a QuarantineError long before the keys expire", err, time.Since(start))
		}
		sleep(time.Second) // lets the slow node reply
	})
}
