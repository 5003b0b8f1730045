package redlock_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

func TestProveAcquire_LogsWhyItWaitsForNodes(t *testing.T) {
	refuse := func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) }
	healthy := func(n int) func(*testing.T) *fleet { return func(t *testing.T) *fleet { return newFleet(t, n) } }
	unopened := func(t *testing.T) *fleet { return newUnopened(t, 3, 0) }
	tests := map[string]struct {
		fleet func(*testing.T) *fleet
		spoil func(*fleet)
		hooks redlock.Hooks
		want  []string // texts that each log line must contain
		lines int      // the number of log lines in 150 seconds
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
			lines: 3, want: []string{"3 of 3 nodes failed"},
		},
		"all nodes are new": {
			fleet: unopened, lines: 1,
			want: []string{
				"in quarantine for another 30s, because a new, restarted or flushed server may have lost locks, as may one that has crashed or evicts keys; " +
					"wait, or run `redlock bootstrap`",
				`nodes="mem-1, mem-2, mem-3"`,
			},
		},
		"one node has restarted": {
			fleet: healthy(3), lines: 1, want: []string{"; the other nodes are a quorum, so locking continues: wait", "nodes=mem-2\n"},
			spoil: func(f *fleet) {
				f.nodes[1].Kill(false)
				f.nodes[1].Restart()
			},
		},
		"all nodes are new, which a hook reports": {
			fleet: unopened, hooks: redlock.Hooks{NodeQuarantined: func(redlock.QuarantinedEvent) {}},
			lines: 1, want: []string{"in quarantine for another 30s"},
		},
		"the key of the lock has no TTL": {
			fleet: healthy(3), lines: 3, want: []string{"a lock whose key has no TTL", "name=job\n"},
			spoil: func(f *fleet) { f.each(3, func(n *memnode.Node) { n.Put("job", "data", quorum.NoExpiry) }) },
		},
		"a minority is down":            {fleet: healthy(3), spoil: func(f *fleet) { f.each(1, refuse) }},
		"another client holds the lock": {fleet: healthy(3), spoil: func(f *fleet) { mustTry(f.t, f.locker(), "job") }},
		"nothing is wrong":              {fleet: healthy(3)},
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

// If the nodes reply so slowly that no validity is left, every attempt fails although no node reports an error.
func TestAcquire_LogsVotesThatAreAlwaysLate(t *testing.T) {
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

// The warning is logged within the first attempts, because a call that waits returns no error that could explain the wait.
func TestAcquire_LogsOutageWithoutDelay(t *testing.T) {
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

// A holder may check neither the lease's context nor the error of Release, so the loss is also logged.
func TestLostLease_IsLoggedUnlessExpected(t *testing.T) {
	cut := func(f *fleet, _ *redlock.Lease) { f.each(5, (*memnode.Node).Cut) }
	tests := map[string]struct {
		hooks redlock.Hooks
		opts  []redlock.AcquireOption
		spoil func(*fleet, *redlock.Lease)
		lines int
	}{
		"no node replies": {spoil: cut, lines: 1},
		"the lock is released by force": {
			spoil: func(f *fleet, _ *redlock.Lease) { f.each(5, func(n *memnode.Node) { n.Drop("job") }) }, lines: 1,
		},
		"a Lost hook is set":             {spoil: cut, hooks: redlock.Hooks{Lost: func(redlock.LostEvent) {}}},
		"renewal is off":                 {opts: []redlock.AcquireOption{redlock.WithoutRenewal()}},
		"the holder stopped the renewal": {spoil: func(_ *fleet, l *redlock.Lease) { l.StopRenewing() }},
		"MaxHold has elapsed":            {opts: []redlock.AcquireOption{redlock.WithMaxHold(15 * time.Second)}},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			log := noticetest.Capture(t)
			inBubble(t, func(t *testing.T, f *fleet) {
				lease, err := f.locker(redlock.WithHooks(tc.hooks)).TryAcquire(t.Context(), "job", tc.opts...)
				testkit.Must(t, err)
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

func TestHeldError_NamesHolder(t *testing.T) {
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

// Neither the hooks nor the way of calling may decide whether an outage is logged. One cause must not suppress the next.
func TestOutage_IsLoggedOnceForEachCause(t *testing.T) {
	type call = func(context.Context, *redlock.Locker) (*redlock.Lease, error)
	calls := map[string]call{
		"Acquire":    func(ctx context.Context, l *redlock.Locker) (*redlock.Lease, error) { return l.Acquire(ctx, "job") },
		"TryAcquire": func(ctx context.Context, l *redlock.Locker) (*redlock.Lease, error) { return l.TryAcquire(ctx, "job") },
		"MaxWait 0": func(ctx context.Context, l *redlock.Locker) (*redlock.Lease, error) {
			return l.Acquire(ctx, "job", redlock.WithMaxWait(0))
		},
		"AcquireUnlessHeld": func(ctx context.Context, l *redlock.Locker) (*redlock.Lease, error) {
			return l.AcquireUnlessHeld(ctx, "job")
		},
		"outage wait": func(ctx context.Context, l *redlock.Locker) (*redlock.Lease, error) {
			return l.AcquireUnlessHeld(ctx, "job", redlock.WithOutageWait(time.Second))
		},
	}
	for name, acquire := range calls {
		for _, kind := range []string{"no hooks", "own hooks", "LogHooks"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				log, hooks := noticetest.Capture(t), redlock.Hooks{}
				switch kind {
				case "own hooks":
					hooks.NodeDown = func(redlock.NodeEvent) {}
				case "LogHooks":
					log = new(noticetest.Log)
					hooks = redlock.LogHooks(slog.New(slog.NewTextHandler(log, nil)))
				}
				synctest.Test(t, func(t *testing.T) {
					f := newFleet(t, 1)
					l := f.locker(redlock.WithHooks(hooks))
					for _, code := range []string{"REPLICAS", "WRONGPASS", "REPLICAS", "WRONGPASS"} {
						f.nodes[0].Refuse(&quorum.NodeError{Node: "mem-1", Code: code, Permanent: code == "WRONGPASS", Err: errors.New(code)})
						ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
						_, err := acquire(ctx, l)
						cancel()
						wantIs(t, name, err, redlock.ErrNoQuorum)
					}
				})
				if text := log.String(); strings.Count(text, "REPLICAS") != 1 || strings.Count(text, "WRONGPASS") != 1 {
					t.Errorf("want each cause once:\n%s", text)
				}
			})
		}
	}
}

// The advice in an error must agree with what Bootstrap then does.
func TestQuarantineError_AdvisesBootstrapOnlyIfItWouldSucceed(t *testing.T) {
	restart := func(n int) func(*testing.T) *fleet {
		return func(t *testing.T) *fleet {
			f := newFleet(t, 3)
			f.each(n, (*memnode.Node).NewRun)
			return f
		}
	}
	for name, start := range map[string]func(*testing.T) *fleet{
		"all are new": func(t *testing.T) *fleet { return newUnopened(t, 3, 0) }, "two have restarted": restart(2), "all have restarted": restart(3),
	} {
		t.Run(name, func(t *testing.T) {
			log := noticetest.Capture(t)
			synctest.Test(t, func(t *testing.T) {
				l := start(t).locker()
				_, err := l.TryAcquire(t.Context(), "job")
				synctest.Wait()
				texts := []string{err.Error(), l.Ready(t.Context()).Error(), log.String()}
				succeeds := l.Bootstrap(t.Context()) == nil
				for _, text := range texts {
					if strings.Contains(text, "redlock bootstrap") != succeeds {
						t.Errorf("Bootstrap succeeds: %t, but the advice is: %s", succeeds, text)
					}
				}
			})
		})
	}
}
