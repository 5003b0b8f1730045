package sim_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/sim"
	"github.com/quorumlock/quorumlock/quorum"
)

// A pubSubFixture has a node, a client that subscribes to its announcements (the Pub/Sub messages that wake waiters), and a
// second client that causes them.
type pubSubFixture struct {
	*testing.T
	cluster    *sim.Memory
	record     *experiment.Recorder
	subscriber quorum.Announcer
	other      quorum.Node

	mu    sync.Mutex
	heard []string
}

// withSubscriber runs a test in a synctest bubble, after the first client has subscribed.
func withSubscriber(t *testing.T, play func(s *pubSubFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &pubSubFixture{T: t, cluster: sim.NewMemory(1, sim.Network{})}
		s.record = experiment.NewRecorder(s.cluster.Now, nil)
		scenario := experiment.Scenario{Nodes: 3, Load: experiment.Load{Clients: 3}}
		if err := s.cluster.Start(t.Context(), scenario, s.record); err != nil {
			t.Fatal(err)
		}
		s.subscriber, s.other = s.join(0).(quorum.Announcer), s.join(1)
		stop := s.subscriber.Announcements("job", "", func(a quorum.Announcement) {
			s.hear(a.Kind.String())
		})
		s.pass(time.Second)
		s.wantAnnouncements("listening")
		play(s)
		stop()
		if err := s.cluster.Close(); err != nil {
			t.Error(err)
		}
	})
}

func (s *pubSubFixture) join(client int) quorum.Node {
	s.Helper()
	m, err := s.cluster.Join(client, []int{0})
	if err != nil {
		s.Fatal(err)
	}
	return m.Nodes[0]
}

func (s *pubSubFixture) hear(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard = append(s.heard, text)
}

func (s *pubSubFixture) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// wantAnnouncements checks the announcements since the last call.
func (s *pubSubFixture) wantAnnouncements(want ...string) {
	s.Helper()
	if !slices.Equal(s.heard, want) {
		s.Errorf("at %v: heard %q, want %q", s.cluster.Now(), s.heard, want)
	}
	s.heard = nil
}

// lockAndWait acquires the key and registers a waiter, so that the next release is announced.
func (s *pubSubFixture) lockAndWait() {
	s.ask(quorum.Op{Kind: quorum.Acquire, Key: "job", Value: "a", TTL: time.Minute},
		quorum.Op{Kind: quorum.Acquire, Key: "job", Value: "b", TTL: time.Minute, Waiter: &quorum.Waiter{ID: "b"}})
}

func (s *pubSubFixture) release() {
	s.ask(quorum.Op{Kind: quorum.Release, Key: "job", Value: "a", Announce: true})
}

func (s *pubSubFixture) ask(ops ...quorum.Op) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Second)
	defer cancel()
	for i, answer := range s.other.Ask(ctx, ops) {
		if !answer.Answered() {
			s.Fatalf("%v failed: %v", ops[i].Kind, answer.Err)
		}
	}
	s.pass(100 * time.Millisecond)
}

func (s *pubSubFixture) met(kind experiment.FaultKind) bool {
	return slices.ContainsFunc(s.record.History(), func(e experiment.Event) bool { return e.Kind == experiment.FaultMet && e.Fault == kind })
}

// Each case lists the Pub/Sub announcements that the subscriber must receive at three points: after a lock is released
// during the fault, when the fault ends, and after a lock is released later. "listening" confirms a new subscription, and
// "freed" reports a release.
func TestReleaseNotifications_AreDeliveredDelayedOrLostDependingOnFault(t *testing.T) {
	one, listener := []int{0}, []int{0}
	type list = []string
	tests := map[string]struct {
		fault                 experiment.Fault
		during, atEnd, onward list
	}{
		"a healthy link":     {experiment.Fault{Kind: experiment.ClockRate, Nodes: one, Amount: 1.001}, list{"freed"}, nil, list{"freed"}},
		"slow replies":       {experiment.Fault{Kind: experiment.SlowReply, Nodes: one, Clients: listener, By: 10 * time.Millisecond}, list{"freed"}, nil, list{"freed"}},
		"lost announcements": {experiment.Fault{Kind: experiment.LoseAnnouncements, Nodes: one, Amount: 1}, nil, nil, list{"freed"}},
		"a reset of the subscriber": {
			experiment.Fault{Kind: experiment.CutSubscriber, Nodes: one, Clients: listener}, list{"listening", "freed"}, nil, list{"freed"},
		},
		"a reset":               {experiment.Fault{Kind: experiment.Reset, Nodes: one, Clients: listener}, list{"listening", "freed"}, nil, list{"freed"}},
		"a cut of another node": {experiment.Fault{Kind: experiment.CutReply, Nodes: []int{1}, Clients: listener}, list{"freed"}, nil, list{"freed"}},
		"blocked replies":       {experiment.Fault{Kind: experiment.CutReply, Nodes: one, Clients: listener}, nil, list{"freed"}, list{"freed"}},
		"blocked requests":      {experiment.Fault{Kind: experiment.CutAsks, Nodes: one, Clients: listener}, list{"freed"}, nil, list{"freed"}},
		"a cut":                 {experiment.Fault{Kind: experiment.Cut, Nodes: one, Clients: listener}, nil, list{"listening"}, list{"freed"}},
		"a paused subscriber":   {experiment.Fault{Kind: experiment.StopClient, Clients: listener}, nil, list{"freed"}, list{"freed"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			withSubscriber(t, func(s *pubSubFixture) {
				s.lockAndWait()
				endFault, err := s.cluster.Inject(t.Context(), tc.fault)
				if err != nil {
					t.Fatal(err)
				}
				s.pass(100 * time.Millisecond)
				s.release()
				s.wantAnnouncements(tc.during...)
				if err := endFault(); err != nil {
					t.Error(err)
				}
				s.pass(100 * time.Millisecond)
				s.wantAnnouncements(tc.atEnd...)
				s.lockAndWait()
				s.release()
				s.wantAnnouncements(tc.onward...)
				if kind := tc.fault.Kind; (kind == experiment.LoseAnnouncements || kind == experiment.CutSubscriber) && !s.met(kind) {
					t.Errorf("the history has no FaultMet event for %q", kind)
				}
			})
		})
	}
}

// A client subscribes again when its killed node has restarted. A pause of the node keeps the subscription.
func TestSubscription_ResumesAfterNodeReturns(t *testing.T) {
	tests := map[string]struct {
		kind  experiment.FaultKind
		atEnd []string
	}{
		"killed":           {experiment.Kill, []string{"listening"}},
		"killed and wiped": {experiment.KillWiped, []string{"listening"}},
		"paused":           {experiment.Pause, nil},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			withSubscriber(t, func(s *pubSubFixture) {
				endFault, err := s.cluster.Inject(t.Context(), experiment.Fault{Kind: tc.kind, Nodes: []int{0}})
				if err != nil {
					t.Fatal(err)
				}
				s.pass(time.Second)
				s.wantAnnouncements()
				if err := endFault(); err != nil {
					t.Error(err)
				}
				s.pass(100 * time.Millisecond)
				s.wantAnnouncements(tc.atEnd...)
				s.lockAndWait()
				s.release()
				s.wantAnnouncements("freed")
			})
		})
	}
}

// A subscription request that is waiting at a paused node is lost when the node is killed. The client sends it again.
func TestSubscription_PendingRequestIsResentAfterKill(t *testing.T) {
	withSubscriber(t, func(s *pubSubFixture) {
		pause, err := s.cluster.Inject(t.Context(), experiment.Fault{Kind: experiment.Pause, Nodes: []int{0}})
		if err != nil {
			t.Fatal(err)
		}
		stop := s.subscriber.Announcements("job", "", func(a quorum.Announcement) { s.hear("second " + a.Kind.String()) })
		defer stop()
		s.pass(time.Second)
		kill, err := s.cluster.Inject(t.Context(), experiment.Fault{Kind: experiment.Kill, Nodes: []int{0}})
		if err != nil {
			t.Fatal(err)
		}
		s.pass(time.Second)
		s.wantAnnouncements()
		for _, endFault := range []func() error{pause, kill} {
			if err := endFault(); err != nil {
				t.Error(err)
			}
		}
		s.pass(100 * time.Millisecond)
		slices.Sort(s.heard)
		s.wantAnnouncements("listening", "second listening")
	})
}
