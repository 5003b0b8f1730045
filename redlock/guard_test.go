package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// wholeQuarantine is the length of a quarantine with the default MaxTTL and drift: 30 s, plus one percent and 2 ms.
const wholeQuarantine = 30*time.Second + 300*time.Millisecond + 2*time.Millisecond

// newUnopened returns a fleet of n nodes that no client has used yet. The nodes have been running for the duration up.
func newUnopened(t *testing.T, n int, up time.Duration) *fleet {
	return newFleet(t, n, memnode.Unopened(up))
}

// wantQuarantine fails the test unless err is a QuarantineError. until is the expected time from now to the end of the
// quarantine.
func wantQuarantine(t *testing.T, err error, until time.Duration) {
	t.Helper()
	var quarantine *redlock.QuarantineError
	if !errors.As(err, &quarantine) || !errors.Is(err, redlock.ErrNoQuorum) || errors.Is(err, redlock.ErrHeld) {
		t.Fatalf("error %v, want a QuarantineError that is ErrNoQuorum and not ErrHeld", err)
	}
	if left := time.Until(quarantine.Until).Round(10 * time.Millisecond); left != until.Round(10*time.Millisecond) {
		t.Errorf("in quarantine for %v, want %v (%v)", left, until, err)
	}
}

// The holder has its key on only three of five nodes, and two of those lose it. Without the restart guard, a second client
// gets the lock at once. With the guard, the second client is refused while the holder's lease is valid.
func TestGuard_PreventsSecondHolderAfterDataLoss(t *testing.T) {
	forgets := map[string]func(*memnode.Node){
		"a restart without memory":       func(n *memnode.Node) { n.Kill(false); n.Restart() },
		"a flush":                        (*memnode.Node).Wipe,
		"another server at the address":  func(n *memnode.Node) { n.NewRun(); n.Wipe() },
		"a restart from an old snapshot": func(n *memnode.Node) { n.NewRun(); n.Drop("job") },
	}
	for name, forget := range forgets {
		for _, policy := range []redlock.GuardPolicy{redlock.GuardOff, redlock.GuardDefault, redlock.GuardStrict} {
			t.Run(fmt.Sprintf("%s, guard %v", name, policy), func(t *testing.T) {
				inBubble(t, func(t *testing.T, f *fleet) {
					f.each(2, (*memnode.Node).Cut)
					holder := mustTry(t, f.locker(redlock.WithGuard(policy)), "job", redlock.WithTTL(20*time.Second))
					synctest.Wait() // lets the requests to the two unreachable nodes finish
					f.each(2, (*memnode.Node).Restore)
					for _, node := range f.nodes[2:4] {
						forget(node)
					}
					_, err := f.locker(redlock.WithGuard(policy)).TryAcquire(t.Context(), "job")
					if off := policy == redlock.GuardOff; off != (err == nil) || !holder.Valid() {
						t.Errorf("second TryAcquire: error %v, first lease valid: %v; want a valid lease, and success only with GuardOff", err, holder.Valid())
					}
				})
			})
		}
	}
}

func TestGuard_NewNodesSkipQuarantineOnlyIfAllReplyWithLongUptime(t *testing.T) {
	const long = time.Hour
	tests := map[string]struct {
		nodes   int
		up      time.Duration
		opts    []redlock.Option
		disrupt func(f *fleet)
		wait    time.Duration
	}{
		"all nodes answer and have run for long":   {nodes: 5, up: long},
		"they have run for less than a quarantine": {nodes: 5, up: wholeQuarantine - 2*time.Second, wait: 2 * time.Second},
		"one does not answer": {
			nodes: 3, up: long, disrupt: func(f *fleet) { f.nodes[2].Refuse(errors.New("down")) }, wait: wholeQuarantine,
		},
		"there is one node":    {nodes: 1, up: long, wait: wholeQuarantine},
		"the policy is strict": {nodes: 3, up: long, opts: []redlock.Option{redlock.WithGuard(redlock.GuardStrict)}, wait: wholeQuarantine},
		"MaxTTL is short": {
			nodes: 3, up: time.Second, opts: []redlock.Option{redlock.WithMaxTTL(10 * time.Second)}, wait: 9*time.Second + 102*time.Millisecond,
		},
		"all nodes are flushed after use": {nodes: 3, up: long, disrupt: func(f *fleet) {
			lease := mustTry(f.t, f.locker(), "job")
			mustRelease(f.t, lease)
			f.each(3, (*memnode.Node).Wipe)
		}, wait: wholeQuarantine},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newUnopened(t, tc.nodes, tc.up)
				if tc.disrupt != nil {
					tc.disrupt(f)
				}
				began := time.Now()
				l := f.locker(tc.opts...)
				lease, err := l.TryAcquire(t.Context(), "job")
				if tc.wait == 0 {
					if err != nil {
						t.Fatalf("TryAcquire: %v", err)
					}
					mustRelease(t, lease)
					return
				}
				wantQuarantine(t, err, tc.wait)
				if lease, err = l.Acquire(t.Context(), "job"); err != nil {
					t.Fatalf("Acquire: %v", err)
				}
				if took := time.Since(began); took < tc.wait || took > tc.wait+3*time.Second {
					t.Errorf("acquired after %v, want %v or a little more", took, tc.wait)
				}
				mustRelease(t, lease)
			})
		})
	}
}

// A client with a short MaxTTL does not shorten the quarantine that protects the longer leases of other clients.
func TestGuard_QuarantineUsesLargestKnownMaxTTL(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		mustRelease(t, mustTry(t, f.locker(), "job"))
		short := f.locker(redlock.WithMaxTTL(10 * time.Second))
		mustRelease(t, mustTry(t, short, "job"))
		f.each(4, (*memnode.Node).Wipe) // the fifth node still has the larger MaxTTL
		_, err := short.TryAcquire(t.Context(), "job")
		wantQuarantine(t, err, wholeQuarantine)
	})
}

func TestAcquire_DeadlineDuringQuarantineReturnsQuarantineError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newUnopened(t, 3, 0)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := f.locker().Acquire(ctx, "job")
		wantIs(t, "Acquire", err, context.DeadlineExceeded)
		wantQuarantine(t, err, wholeQuarantine-5*time.Second)
		if f.nodesWithKeys() != 0 {
			t.Errorf("%d nodes keep a key", f.nodesWithKeys())
		}
	})
}

// A node in quarantine replies but does not vote. Errors and Stats must distinguish it from a healthy node and from a failed
// one.
func TestGuard_QuarantineAppearsInErrorsAndStats(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		f.nodes[0].Kill(false)
		f.nodes[0].Restart()
		f.nodes[1].Kill(false)
		f.nodes[1].Restart()
		f.nodes[2].Cut()
		_, err := l.TryAcquire(t.Context(), "job")
		if quarantine, is := errors.AsType[*redlock.QuarantineError](err); !is || quarantine.Failed != 1 {
			t.Errorf("TryAcquire: error %+v, want a QuarantineError with Failed = 1", err)
		}
		if quarantine, is := errors.AsType[*redlock.QuarantineError](l.Ready(t.Context())); !is || quarantine.Failed != 1 {
			t.Errorf("Ready: error %+v, want a QuarantineError with Failed = 1", err)
		}
		got := ""
		for _, n := range l.Stats().Nodes {
			got += fmt.Sprint(n.Quarantined, " ")
		}
		if want := "true true false false false "; got != want {
			t.Errorf("in quarantine: %s, want %s", got, want)
		}
	})
}

// Several machines that start at the same time may all call Bootstrap on the new nodes.
func TestBootstrap_ConcurrentCallsAllSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newUnopened(t, 5, 0)
		for i, node := range f.nodes {
			node.Delay(time.Duration(i)*2*time.Millisecond, 0)
		}
		var all sync.WaitGroup
		for i := range 10 {
			l := f.locker()
			all.Go(func() {
				sleep(time.Duration(i) * time.Millisecond)
				if err := l.Bootstrap(t.Context()); err != nil {
					t.Errorf("client %d: %v", i, err)
				}
			})
		}
		all.Wait()
	})
}

func TestBootstrap_RefusesNodesThatMayHaveLostLocksUnlessForced(t *testing.T) {
	tests := map[string]struct {
		fleet   func(t *testing.T) *fleet
		disrupt func(f *fleet)
		opts    []redlock.BootstrapOption
		refuse  string
	}{
		"a fleet that was never used": {fleet: func(t *testing.T) *fleet { return newUnopened(t, 3, 0) }},
		"a single node":               {fleet: func(t *testing.T) *fleet { return newUnopened(t, 1, 0) }},
		"a fleet that is open":        {fleet: func(t *testing.T) *fleet { return newFleet(t, 3) }},
		"one node was restarted": {
			fleet: func(t *testing.T) *fleet { return newFleet(t, 3) }, disrupt: func(f *fleet) { f.nodes[1].NewRun() },
			refuse: "refused without redlock.Forced(): node mem-2: restarted, flushed or added",
		},
		"one node was restarted, forced": {
			fleet: func(t *testing.T) *fleet { return newFleet(t, 3) }, disrupt: func(f *fleet) { f.nodes[1].NewRun() },
			opts: []redlock.BootstrapOption{redlock.Forced()},
		},
		"one node is new among open ones": {
			fleet: func(t *testing.T) *fleet { return newFleet(t, 3) }, disrupt: func(f *fleet) {
				_ = f.nodes[1].Close()
				f.nodes[1] = memnode.New("mem-2", f.clock, memnode.Unopened(time.Hour))
			},
			refuse: "mem-2: restarted, flushed or added",
		},
		"all nodes were flushed a moment ago": {
			fleet: func(t *testing.T) *fleet { return newFleet(t, 3) }, disrupt: func(f *fleet) {
				l := f.locker()
				mustTry(f.t, l, "job") // somebody holds a lock
				f.each(3, (*memnode.Node).Wipe)
				_, _ = l.TryAcquire(f.t.Context(), "another") // this request records the data loss on the nodes
			},
			refuse: "nodes mem-1, mem-2, mem-3: restarted, flushed or added",
		},
		"one node has forgotten locks, and the others have not": {
			fleet: func(t *testing.T) *fleet { return newFleet(t, 3) }, disrupt: func(f *fleet) {
				l := f.locker()
				mustRelease(f.t, mustTry(f.t, l, "job"))
				f.nodes[1].Wipe()
				_, _ = l.TryAcquire(f.t.Context(), "another")
			},
			refuse: "mem-2: restarted, flushed or added",
		},
		"one node replies only after three seconds": {
			fleet: func(t *testing.T) *fleet { return newUnopened(t, 3, 0) }, disrupt: func(f *fleet) {
				f.nodes[2].Cut()
				time.AfterFunc(3*time.Second, f.nodes[2].Restore)
			},
		},
		"one node never replies": {
			fleet: func(t *testing.T) *fleet { return newUnopened(t, 3, 0) }, disrupt: func(f *fleet) { f.nodes[2].Cut() },
			refuse: "node mem-3: ",
		},
		"one node is down": {
			fleet:   func(t *testing.T) *fleet { return newUnopened(t, 3, 0) },
			disrupt: func(f *fleet) { f.nodes[2].Refuse(errors.New("down")) },
			refuse:  "mem-3: down",
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := tc.fleet(t)
				if tc.disrupt != nil {
					tc.disrupt(f)
				}
				l := f.locker(redlock.WithGuard(redlock.GuardStrict))
				err := l.Bootstrap(t.Context(), tc.opts...)
				if tc.refuse != "" {
					if err == nil || !strings.Contains(err.Error(), tc.refuse) {
						t.Errorf("Bootstrap: %v, want %q in it", err, tc.refuse)
					}
					return
				}
				if err != nil {
					t.Fatalf("Bootstrap: %v", err)
				}
				mustRelease(t, mustTry(t, l, "job"))
				guards, err := l.Guards(t.Context())
				if err != nil || len(guards) != len(f.nodes) {
					t.Fatalf("Guards = %v, %v; want an entry for each node", guards, err)
				}
				for _, g := range guards {
					if !g.Open || g.Quarantine != 0 || g.RunID == "" || g.MaxTTL != redlock.DefaultMaxTTL || g.Nodes != len(f.nodes) || g.Err != nil {
						t.Errorf("guard state after Bootstrap = %+v, want an open node", g)
					}
				}
			})
		})
	}
}

// A client with a different list of nodes could get a lock that another client holds, so its calls fail with a ConfigError.
func TestGuard_RejectsClientWithDifferentNodeCount(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		held := mustTry(t, f.locker(), "held")
		synctest.Wait() // lets all five nodes record the number of nodes
		f.nodes = f.nodes[:3]
		l := f.locker()
		_, tried := l.TryAcquire(t.Context(), "job")
		wantInvalidConfig(t, tried, "one of 5 nodes", "lists 3")
		_, acquired := l.Acquire(t.Context(), "job")
		_, resumed := l.Resume(t.Context(), held.Ticket())
		for _, err := range []error{acquired, resumed, l.Bootstrap(t.Context())} {
			wantInvalidConfig(t, err)
		}
		mustRelease(t, held)
		mustRelease(t, mustTry(t, f.locker(redlock.WithNamespace("other")), "job"))
		synctest.Wait()
		if f.nodesWithKeys() != 0 {
			t.Errorf("%d nodes keep a key", f.nodesWithKeys())
		}
	})
}

// A server that is listed under two addresses would vote twice, so calls fail with a ConfigError. Once the address is
// corrected, the same Locker acquires locks again.
func TestGuard_RejectsOneServerUnderTwoAddresses(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		vip := newMovableNode("vip", f.nodes[0])
		l := f.lockerOn([]quorum.Node{sharedNode{f.nodes[0]}, vip, sharedNode{f.nodes[1]}})
		if lease, err := l.TryAcquire(t.Context(), "job"); err == nil { // two of the votes come from one server
			mustRelease(t, lease)
		}
		synctest.Wait()
		_, err := l.TryAcquire(t.Context(), "job")
		wantInvalidConfig(t, err, "vip", "same server")
		f.wantNoKeys()
		vip.moveTo(f.nodes[2])
		sleep(2 * time.Second)
		mustRelease(t, mustTry(t, l, "job"))
	})
}

func TestGuardTrustPersistence_QuarantinesOnlyAfterDataLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithGuard(redlock.GuardTrustPersistence))
		mustRelease(t, mustTry(t, l, "job"))
		f.each(5, (*memnode.Node).NewRun)
		mustRelease(t, mustTry(t, l, "job")) // no quarantine, because the restarted nodes kept their data
		f.each(3, (*memnode.Node).Wipe)
		_, err := l.TryAcquire(t.Context(), "job")
		wantQuarantine(t, err, wholeQuarantine)
	})
}

// Fencing tokens keep increasing after nodes have lost their token counters. If a minority has lost them, those nodes
// continue from the greatest token of the other nodes. Only if a majority has lost them is the lower bound for new tokens
// derived from the clock.
func TestToken_IncreasesAfterNodesLoseData(t *testing.T) {
	for _, forgetful := range []int{1, 2, 3, 5} {
		t.Run(fmt.Sprint(forgetful, " of five"), func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) {
				byClock := &eventLog{}
				l := f.locker(redlock.WithHooks(redlock.Hooks{
					NodeQuarantined: func(redlock.QuarantinedEvent) {},
					NodeOpened: func(e redlock.OpenedEvent) {
						if e.FloorByClock {
							byClock.add("%s", e.Node)
						}
					},
				}))
				var last uint64
				for round := range 3 {
					for range 5 {
						lease := mustAcquire(t, l, "job")
						if lease.Token() <= last {
							t.Fatalf("round %d: token %d follows token %d, want a greater one", round, lease.Token(), last)
						}
						last = lease.Token()
						mustRelease(t, lease)
					}
					synctest.Wait()
					if forgetful < 3 { // the other nodes know the greatest token, so setting the clocks back must do no harm
						f.each(5, func(n *memnode.Node) { n.StepClock(-time.Hour) })
					}
					f.each(forgetful, func(n *memnode.Node) { n.NewRun(); n.Wipe() })
					if forgetful < 3 {
						lease := mustAcquire(t, l, "job") // granted by the nodes that kept their data
						mustRelease(t, lease)
						sleep(wholeQuarantine + 2*time.Second)
					}
					slices.Reverse(f.nodes)
				}
				synctest.Wait()
				if many, on := forgetful > 2, byClock.take(); many != (len(on) > 0) {
					t.Errorf("FloorByClock was reported for %v after %d nodes lost their data; want it only if a majority did", on, forgetful)
				}
			})
		})
	}
}

// A node that has lost its data learns the greatest token from the other nodes when its quarantine ends. Later tokens must
// therefore be greater than that token, even in a quorum in which no other node has seen it.
func TestToken_NodeLearnsGreatestTokenAfterQuarantine(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithHooks(quietHooks()))
		take := func() uint64 {
			t.Helper()
			lease := mustAcquire(t, l, "job")
			mustRelease(t, lease)
			synctest.Wait()
			return lease.Token()
		}
		first := take()
		apart := func(nodes []*memnode.Node, do func()) {
			for _, node := range nodes {
				node.Refuse(errors.New("apart"))
			}
			do()
			for _, node := range nodes {
				node.Refuse(nil)
			}
			sleep(2 * time.Second) // lets the Locker start using these nodes again
		}
		var last uint64
		apart(f.nodes[3:], func() { last = take() })                 // only the first three nodes know this token
		f.each(5, func(n *memnode.Node) { n.StepClock(-time.Hour) }) // so a token derived from the clock would be too small
		f.nodes[2].Wipe()                                            // one of the three nodes loses the token
		mustRelease(t, mustTry(t, l, "another"))                     // the Locker notices the data loss
		sleep(wholeQuarantine + 2*time.Second)                       // the node leaves its quarantine
		apart(f.nodes[:2], func() {                                  // the other two nodes that know the token are unreachable
			if token := take(); token <= last || last <= first {
				t.Errorf("tokens %d, %d and %d, want them to rise", first, last, token)
			}
		})
	})
}

func TestStrictTokens_QuarantineAfterMajorityDataLossLastsUntilBootstrap(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker(redlock.WithStrictTokens())
		mustRelease(t, mustTry(t, l, "job"))
		f.each(3, (*memnode.Node).Wipe)
		_, _ = l.TryAcquire(t.Context(), "job") // the first request after the flush starts the quarantine
		sleep(2 * wholeQuarantine)
		_, err := l.TryAcquire(t.Context(), "job")
		var quarantine *redlock.QuarantineError
		if !errors.As(err, &quarantine) || !quarantine.Until.IsZero() {
			t.Errorf("TryAcquire: %v, want a QuarantineError without an end", err)
		}
		guards, err := l.Guards(t.Context())
		if err != nil || guards[0].Quarantine >= 0 || guards[4].Quarantine != 0 {
			t.Errorf("Guards = %+v, %v; want an indefinite quarantine on the first node, and none on the last", guards, err)
		}
		testkit.Must(t, l.Bootstrap(t.Context()))
		mustRelease(t, mustTry(t, l, "job"))
	})
}

func TestHooks_ReportEachQuarantineOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newUnopened(t, 3, 0)
		events := &eventLog{}
		hooks := events.hooks()
		hooks.NodeQuarantined = func(e redlock.QuarantinedEvent) { events.add("quarantined %s", e.Node) }
		hooks.NodeOpened = func(e redlock.OpenedEvent) { events.add("opened %s %v", e.Node, e.FloorByClock) }
		l := f.locker(redlock.WithHooks(hooks))
		lease := mustAcquire(t, l, "job")
		mustRelease(t, lease)
		synctest.Wait()
		got := slices.DeleteFunc(events.take(), func(line string) bool { return !strings.Contains(line, "mem-") })
		slices.Sort(got)
		want := []string{
			"opened mem-1 true", "opened mem-2 true", "opened mem-3 true",
			"quarantined mem-1", "quarantined mem-2", "quarantined mem-3",
		}
		if !slices.Equal(got, want) {
			t.Errorf("hook calls = %q, want %q", got, want)
		}
		if n := l.Stats().MissedQuarantined; n == 0 {
			t.Error("Stats.MissedQuarantined = 0, want at least 1")
		}
	})
}

// Ready reports whether locks can be acquired now.
func TestReady_ReportsWhetherQuorumCanGrantLocks(t *testing.T) {
	type test struct {
		opts    []redlock.Option
		disrupt func(f *fleet)
		want    func(err error) bool
	}
	tests := map[string]test{
		"all nodes are healthy":     {nil, func(*fleet) {}, func(err error) bool { return err == nil }},
		"a minority is unreachable": {nil, func(f *fleet) { f.each(2, (*memnode.Node).Cut) }, func(err error) bool { return err == nil }},
		"a majority is unreachable": {nil, func(f *fleet) { f.each(3, (*memnode.Node).Cut) }, isError(redlock.ErrNoQuorum)},
		"a majority is unreachable, guard off": {
			[]redlock.Option{redlock.WithGuard(redlock.GuardOff)}, func(f *fleet) { f.each(3, (*memnode.Node).Cut) }, isError(redlock.ErrNoQuorum),
		},
		"a majority is in quarantine": {nil, func(f *fleet) { f.each(3, (*memnode.Node).Wipe) }, func(err error) bool {
			quarantine, is := errors.AsType[*redlock.QuarantineError](err)
			return is && quarantine.Until.Sub(clock.Wall(clock.Process())) > 0
		}},
		"one node is unreachable, all votes required, guard off": {
			[]redlock.Option{redlock.WithGuard(redlock.GuardOff), redlock.WithVotes(5)}, func(f *fleet) { f.nodes[0].Cut() }, isError(redlock.ErrNoQuorum),
		},
		"the quarantine has run out, and no lock was requested since": {nil, func(f *fleet) {
			f.each(3, (*memnode.Node).Wipe)
			_ = f.locker().Ready(f.t.Context()) // the quarantine begins with the first request
			sleep(time.Minute)
		}, func(err error) bool { return err == nil }},
		"the client lists a different number of nodes": {nil, func(f *fleet) { f.nodes = f.nodes[:3] }, func(err error) bool {
			_, is := errors.AsType[*redlock.ConfigError](err)
			return is
		}},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		mustRelease(t, mustTry(t, f.locker(), "job"))
		synctest.Wait()
		tc.disrupt(f)
		if err := f.locker(tc.opts...).Ready(t.Context()); !tc.want(err) {
			t.Errorf("Ready returned an unexpected result: %v", err)
		}
	})
}

func isError(target error) func(error) bool {
	return func(err error) bool { return errors.Is(err, target) }
}
