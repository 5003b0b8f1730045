package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

func TestProveWaitingForNodesIsExplained(t *testing.T) {
	refuse := func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) }
	healthy := func(n int) func(*testing.T) *fleet { return func(t *testing.T) *fleet { return newFleet(t, n) } }
	unopened := func(t *testing.T) *fleet { return newUnopened(t, 3, 0) }
	tests := map[string]struct {
		fleet func(*testing.T) *fleet
		spoil func(*fleet)
		hooks redlock.Hooks
		want  []string // in each line
		lines int      // in 150 seconds
	}{
		"all nodes are down": {
			fleet: healthy(3), spoil: func(f *fleet) { f.each(3, refuse) }, lines: 3,
			want: []string{
				"retrying: 3 of 3 nodes failed, and the quorum is 2; check that the servers are running",
				`err="nodes mem-1, mem-2, mem-3: connection refused"`,
			},
		},
		"all nodes are silent": {
			fleet: healthy(5), spoil: func(f *fleet) { f.each(5, (*memnode.Node).Cut) }, lines: 3,
			want: []string{"5 of 5 nodes", "mem-1", "mem-2", "mem-3", "mem-4", "mem-5"},
		},
		"a majority is down": {
			fleet: healthy(3), spoil: func(f *fleet) { f.each(2, refuse) }, lines: 3,
			want: []string{"2 of 3 nodes", `err="nodes mem-1, mem-2: connection refused"`},
		},
		"the only node is down": {
			fleet: healthy(1), spoil: func(f *fleet) { f.each(1, refuse) }, lines: 3,
			want: []string{"cannot acquire locks, retrying: the only node failed; "},
		},
		"all nodes reply with an error": {
			fleet: healthy(1), lines: 3, want: []string{`the only node failed" err="node mem-1: OOM"`},
			spoil: func(f *fleet) {
				f.nodes[0].Refuse(&quorum.NodeError{Node: "mem-1", Code: "OOM", Err: errors.New("OOM")})
			},
		},
		"all nodes are down, which a hook reports": {
			fleet: healthy(3), spoil: func(f *fleet) { f.each(3, refuse) }, hooks: redlock.Hooks{NodeDown: func(redlock.NodeEvent) {}},
		},
		"all nodes are new": {
			fleet: unopened, lines: 1,
			want: []string{
				"in quarantine for another 30s, because a new, restarted or flushed server may have lost locks; wait, or run `redlock bootstrap`",
				`nodes="mem-1, mem-2, mem-3"`,
			},
		},
		"one node has restarted": {
			fleet: healthy(3), lines: 1, want: []string{"may have lost locks", "nodes=mem-2\n"},
			spoil: func(f *fleet) {
				f.nodes[1].Kill(false)
				f.nodes[1].Restart()
			},
		},
		"all nodes are new, which a hook reports": {
			fleet: unopened, hooks: redlock.Hooks{NodeQuarantined: func(redlock.QuarantinedEvent) {}},
		},
		"the key of the lock has no TTL": {
			fleet: healthy(3), lines: 3, want: []string{"a lock whose key has no TTL", "name=job\n"},
			spoil: func(f *fleet) { f.each(3, func(n *memnode.Node) { n.Put("job", "data", quorum.NoExpiry) }) },
		},
		"a minority is down":      {fleet: healthy(3), spoil: func(f *fleet) { f.each(1, refuse) }},
		"somebody holds the lock": {fleet: healthy(3), spoil: func(f *fleet) { mustTry(f.t, f.locker(), "job") }},
		"nothing is wrong":        {fleet: healthy(3)},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			log := noticetest.Capture(t)
			synctest.Test(t, func(t *testing.T) {
				f := tc.fleet(t)
				if tc.spoil != nil {
					tc.spoil(f)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
				defer cancel()
				if lease, err := f.locker(redlock.WithHooks(tc.hooks)).Acquire(ctx, "job"); err == nil {
					<-ctx.Done()
					mustRelease(t, lease)
				}
			})
			if n := strings.Count(log.String(), "\n"); n != tc.lines {
				t.Errorf("%d lines in 150 s, want %d:\n%s", n, tc.lines, log)
			}
			for _, want := range tc.want {
				if strings.Count(log.String(), want) != tc.lines {
					t.Errorf("want %q in each line:\n%s", want, log)
				}
			}
		})
	}
}

// Nodes that answer, but so slowly that nothing is left of the lease, are as good as silent.
func TestVotesThatAlwaysComeTooLateAreExplained(t *testing.T) {
	tests := map[string]struct {
		trip time.Duration
		want int // lines in 150 s
	}{
		"too slow for the TTL":    {40 * time.Millisecond, 3},
		"fast enough for the TTL": {20 * time.Millisecond, 0},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			log := noticetest.Capture(t)
			inBubble(t, func(t *testing.T, f *fleet) {
				f.each(5, func(n *memnode.Node) { n.Delay(tc.trip/2, tc.trip/2) })
				ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
				defer cancel()
				lease, err := f.locker(redlock.WithTTL(60*time.Millisecond)).Acquire(ctx, "job")
				if err == nil {
					mustRelease(t, lease)
				}
				if (err == nil) != (tc.want == 0) {
					t.Errorf("Acquire: %v", err)
				}
			})
			if got := strings.Count(log.String(), "retrying: the nodes reply too slowly for a TTL of 60ms"); got != tc.want {
				t.Errorf("%d lines, want %d:\n%s", got, tc.want, log)
			}
		})
	}
}

// A call that gives up soon has its error, but a warning must reach those who wait.
func TestWaitingIsExplainedAtOnce(t *testing.T) {
	log := noticetest.Capture(t)
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) })
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := f.locker().Acquire(ctx, "job")
		wantIs(t, "Acquire", err, context.DeadlineExceeded)
	})
	if !strings.Contains(log.String(), "5 of 5 nodes failed") {
		t.Errorf("the log after 100 ms: %q", log)
	}
}

// Who has not looked at the lease's context, nor at the error of Release, learns of the loss from the log.
func TestALostLockIsTold(t *testing.T) {
	cut := func(f *fleet, _ *redlock.Lease) { f.each(5, (*memnode.Node).Cut) }
	tests := map[string]struct {
		hooks redlock.Hooks
		opts  []redlock.AcquireOption
		spoil func(*fleet, *redlock.Lease)
		lines int
	}{
		"no node answers any more": {spoil: cut, lines: 1},
		"somebody has released it by force": {
			spoil: func(f *fleet, _ *redlock.Lease) { f.each(5, func(n *memnode.Node) { n.Drop("job") }) }, lines: 1,
		},
		"a hook hears of it":              {spoil: cut, hooks: redlock.Hooks{Lost: func(redlock.LostEvent) {}}},
		"the lease was not to be renewed": {opts: []redlock.AcquireOption{redlock.WithoutRenewal()}},
		"the holder stopped the renewal":  {spoil: func(_ *fleet, l *redlock.Lease) { l.StopRenewing() }},
		"its longest time is over":        {opts: []redlock.AcquireOption{redlock.WithMaxHold(15 * time.Second)}},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			log := noticetest.Capture(t)
			inBubble(t, func(t *testing.T, f *fleet) {
				lease, err := f.locker(redlock.WithHooks(tc.hooks)).TryAcquire(t.Context(), "job", tc.opts...)
				must(t, err)
				if tc.spoil != nil {
					tc.spoil(f, lease)
				}
				<-lease.Context().Done()
				time.Sleep(time.Second)
			})
			if got := strings.Count(log.String(), "a held lock was lost"); got != tc.lines || strings.Count(log.String(), "\n") != tc.lines {
				t.Errorf("%d lines, want %d:\n%s", got, tc.lines, log)
			}
		})
	}
}

func TestARefusalNamesTheHolder(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithHolder("me"))
		for holder, want := range map[*redlock.Locker]string{
			l:                                   `"job" is held by me, which is this Locker's own label (locks are not reentrant)`,
			f.locker(redlock.WithHolder("you")): `"job" is held by you`,
		} {
			lease := mustTry(t, holder, "job")
			if _, err := l.TryAcquire(t.Context(), "job"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("TryAcquire: %v, want %q", err, want)
			}
			mustRelease(t, lease)
		}
	})
}
