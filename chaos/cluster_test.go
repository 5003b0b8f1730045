package chaos_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/chaos/sim"
)

// contentionScenario returns a scenario of 1.5 seconds in which clients compete for a lock.
func contentionScenario(schedule ...experiment.Fault) experiment.Scenario {
	s := experiment.Scenario{
		Name: "plain", About: "clients compete", Nodes: 3, For: 1500 * time.Millisecond, Schedule: schedule,
		Holds: judge.Default(judge.Bounds{Nodes: 3, Lifetime: 600 * time.Millisecond}),
		Least: experiment.Coverage{Acquired: 3, Contended: 1},
	}
	s.Load.Clients, s.Load.TTL = 3, 500*time.Millisecond
	s.Load.Work = load.Contend(load.LockUse{Renew: 0.2, Whole: 0.1, Extend: 0.2})
	return s
}

// Every fault that a cluster supports takes effect and ends, and the lock works afterwards.
func TestSimulatedFaults_TakeEffectAndEnd(t *testing.T) {
	skipUnderRace(t)
	const (
		at   = 200 * time.Millisecond
		long = 600 * time.Millisecond
	)
	one, all := []int{1}, []int{0, 1, 2}
	faults := []experiment.Fault{
		{Kind: experiment.Kill, Nodes: one},
		{Kind: experiment.KillWiped, Nodes: one},
		{Kind: experiment.Wipe, Nodes: one},
		{Kind: experiment.Pause, Nodes: one},
		{Kind: experiment.Pause, Nodes: all},
		{Kind: experiment.Kill, Nodes: all},
		{Kind: experiment.ClockRate, Nodes: one, Amount: 1.005},
		{Kind: experiment.ClockStep, Nodes: one, By: -100 * time.Millisecond},
		{Kind: experiment.Delay, Nodes: one, By: 20 * time.Millisecond},
		{Kind: experiment.SlowReply, Nodes: all, By: 20 * time.Millisecond},
		{Kind: experiment.Stall, Nodes: one},
		{Kind: experiment.CutAsks, Nodes: one},
		{Kind: experiment.CutReply, Nodes: one},
		{Kind: experiment.Cut, Nodes: all},
		{Kind: experiment.Cut, Nodes: one, Clients: one},
		{Kind: experiment.Reset, Nodes: all, On: experiment.AcquireInvoked},
		{Kind: experiment.DropReply, Nodes: one},
		{Kind: experiment.Duplicate, Nodes: all, By: 100 * time.Millisecond},
		{Kind: experiment.LoseAnnouncements, Nodes: all, Amount: 1},
		{Kind: experiment.CutSubscriber, Nodes: all},
		{Kind: experiment.StopClient, Clients: one},
		{Kind: experiment.SuspendClient, Clients: one},
		{Kind: experiment.ClientRate, Clients: one, Amount: 0.995},
	}
	for _, s := range simulators {
		for _, f := range faults {
			if slices.Contains(s.unsupported, f.Kind) {
				continue
			}
			f.At, f.For = at, long
			t.Run(s.name+"/"+f.String(), func(t *testing.T) {
				scenario := contentionScenario(f)
				if f.Kind == experiment.LoseAnnouncements || f.Kind == experiment.CutSubscriber { // only waiting clients are affected
					scenario.Load.Work = load.Contend(load.LockUse{Wait: 1})
				}
				r, h := s.play(t, 1, scenario, sim.Network{})
				if !r.OK() || r.Covered.Faults[f.Kind] == 0 {
					t.Errorf("the fault took effect %d times:\n%s", r.Covered.Faults[f.Kind], textOf(t, r))
				}
				began, ended := faultInterval(h, f.Kind)
				if f.On == "" && (began != at || ended > at+long || ended != at && ended < at+long) {
					t.Errorf("the fault lasted from %v to %v, want from %v to %v, or an instantaneous fault", began, ended, at, at+long)
				}
			})
		}
	}
}

// faultInterval returns when the first fault of the kind started, and when the last one ended.
func faultInterval(h experiment.History, kind experiment.FaultKind) (began, ended time.Duration) {
	began = -1
	for _, e := range h {
		switch {
		case e.Fault != kind:
		case e.Kind == experiment.FaultBegan && began < 0:
			began = e.At
		case e.Kind == experiment.FaultEnded:
			ended = e.At
		}
	}
	return began, ended
}

// A paused or suspended client records no events. Its lease expires meanwhile, and other clients acquire the lock.
func TestPausedClient_RecordsNoEvents(t *testing.T) {
	for _, kind := range []experiment.FaultKind{experiment.StopClient, experiment.SuspendClient} {
		for _, s := range simulators {
			t.Run(s.name+"/"+string(kind), func(t *testing.T) {
				f := experiment.Fault{Kind: kind, At: 100 * time.Millisecond, On: experiment.Acquired, For: 800 * time.Millisecond}
				scenario := contentionScenario(f)
				scenario.For = 4 * time.Second // leaves time for an acquisition to trigger the fault, and for the paused holder's lease to expire
				_, h := s.play(t, 1, scenario, sim.Network{})
				var from experiment.Event
				acquired := 0
				for _, e := range h {
					switch {
					case e.Kind == experiment.FaultBegan:
						from = e
					case e.Kind == experiment.FaultEnded:
						from = experiment.Event{}
					case from.Client != "" && e.Client == from.Client:
						t.Errorf("%s did something at %v, stopped since %v: %s", e.Client, e.At, from.At, e.Kind)
					case from.Client != "" && e.Kind == experiment.Acquired:
						acquired++
					}
				}
				if acquired == 0 {
					t.Error("no other client acquired the lock while the holder was paused")
				}
			})
		}
	}
}

// Requests that a client sent before it was stopped still arrive: nodes grant the lock, but the client does not know.
func TestPausedClient_EarlierRequestsStillArrive(t *testing.T) {
	slow := sim.Network{Least: 2 * time.Millisecond, Most: 3 * time.Millisecond}
	for _, s := range simulators {
		t.Run(s.name, func(t *testing.T) {
			scenario := contentionScenario(experiment.Fault{Kind: experiment.StopClient, At: 300 * time.Millisecond, On: experiment.AcquireInvoked, For: 200 * time.Millisecond})
			scenario.Load.Clients = 1
			scenario.Least.Contended = 0
			_, h := s.play(t, 1, scenario, slow)
			stopped, changes := false, 0
			for _, e := range h {
				switch {
				case e.Fault == experiment.StopClient:
					stopped = e.Kind == experiment.FaultBegan
				case stopped && e.Kind == experiment.Changed:
					changes++
					if e.Op != "acquire" {
						t.Errorf("%s of %s at %v, want only the acquire that the client sent before it was paused", e.Op, e.Value, e.At)
					}
				}
			}
			if changes != 3 {
				t.Errorf("%d nodes granted the paused client's request, want 3", changes)
			}
		})
	}
}

func TestRun_RejectsInvalidScenario(t *testing.T) {
	tests := map[string]struct {
		change func(*experiment.Scenario)
		want   string
	}{
		"no name":       {func(s *experiment.Scenario) { s.Name = "" }, "no name"},
		"no nodes":      {func(s *experiment.Scenario) { s.Nodes = 0 }, "0 nodes"},
		"no clients":    {func(s *experiment.Scenario) { s.Load.Clients = 0 }, "0 clients"},
		"no duration":   {func(s *experiment.Scenario) { s.For = 0 }, "it lasts 0s"},
		"no invariants": {func(s *experiment.Scenario) { s.Holds = nil }, "nothing to judge by"},
		"an unknown fault": {
			func(s *experiment.Scenario) { s.Schedule = experiment.Schedule{{Kind: "flood"}} }, `fault 0 (flood): unknown kind`,
		},
		"a node fault without nodes": {
			func(s *experiment.Scenario) { s.Schedule = experiment.Schedule{{Kind: experiment.Pause}} }, "names no node",
		},
		"a node index out of range": {
			func(s *experiment.Scenario) {
				s.Schedule = experiment.Schedule{{Kind: experiment.Pause, Nodes: []int{3}}}
			}, "there are 3, from 0 on",
		},
		"a client index out of range": {
			func(s *experiment.Scenario) {
				s.Schedule = experiment.Schedule{{Kind: experiment.StopClient, Clients: []int{-1}}}
			},
			"clients [-1]",
		},
		"a client fault without clients": {
			func(s *experiment.Scenario) { s.Schedule = experiment.Schedule{{Kind: experiment.StopClient}} }, "names no client",
		},
		"a share above 1": {
			func(s *experiment.Scenario) {
				s.Schedule = experiment.Schedule{{Kind: experiment.LoseAnnouncements, Nodes: []int{0}, Amount: 2}}
			}, "share 2",
		},
		"a clock rate of 0": {
			func(s *experiment.Scenario) {
				s.Schedule = experiment.Schedule{{Kind: experiment.ClockRate, Nodes: []int{0}}}
			}, "rate 0 is not positive",
		},
		"a lock that cannot be opened": {
			func(s *experiment.Scenario) {
				s.Load.Open = func(experiment.Member) (experiment.Lock, error) { return nil, errors.New("no way in") }
			}, "c1 opens its lock: no way in",
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := contentionScenario()
				tc.change(&s)
				_, _, err := chaos.Run(t.Context(), s, sim.NewMemory(1, sim.Network{}), experiment.Settings{})
				if err == nil || !strings.Contains(err.Error(), tc.want) {
					t.Errorf("error %v, want one that says %q", err, tc.want)
				}
			})
		})
	}
}

func TestRun_FailsOnUnsupportedFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := contentionScenario(experiment.Fault{Kind: experiment.Duplicate, Nodes: []int{0}, By: time.Millisecond})
		_, _, err := chaos.Run(t.Context(), s, sim.NewSimulatedRedis(1, sim.Network{}), experiment.Settings{})
		if !errors.Is(err, experiment.ErrUnsupported) || !strings.Contains(err.Error(), "duplicate of nodes [0]") {
			t.Errorf("Run() = %v, want ErrUnsupported with a description of the fault", err)
		}
	})
}

// A sleepRecorder is a cluster that injects no faults, and only records the duration of the last one.
type sleepRecorder struct {
	experiment.Cluster
	told time.Duration
}

func (s *sleepRecorder) Inject(_ context.Context, f experiment.Fault) (endFault func() error, err error) {
	s.told = f.For
	return func() error { return nil }, nil
}

// A Sleep fault cannot be ended early, because a sleeping server cannot be woken. Run must therefore shorten the sleep
// before injecting it, so that the server wakes up by the end of the scenario's fault phase.
func TestRun_ShortensSleepFaultToEndWithFaultPhase(t *testing.T) {
	for name, tc := range map[string]struct{ planned, want time.Duration }{
		"a short sleep keeps its duration":               {time.Second, time.Second},
		"a long sleep is shortened":                      {time.Hour, 3 * time.Second},
		"a sleep without a duration lasts until the end": {0, 3 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := contentionScenario(experiment.Fault{Kind: experiment.Sleep, Nodes: []int{0}, At: time.Second, For: tc.planned})
			s.For = 4 * time.Second
			cluster := &sleepRecorder{Cluster: sim.NewMemory(1, sim.Network{})}
			if _, _, err := chaos.Run(t.Context(), s, cluster, experiment.Settings{}); err != nil || cluster.told.Round(time.Millisecond) != tc.want {
				t.Errorf("%s: told to sleep for %v, want %v; error %v", name, cluster.told, tc.want, err)
			}
		})
	}
}

// When its context expires, Run ends all faults and closes everything before it returns. synctest fails the test if a
// goroutine is left.
func TestRun_CleansUpWhenContextExpires(t *testing.T) {
	for _, s := range simulators {
		t.Run(s.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				scenario := contentionScenario(experiment.Fault{Kind: experiment.Cut, Nodes: []int{0, 1, 2}, At: 100 * time.Millisecond},
					experiment.Fault{Kind: experiment.StopClient, Clients: []int{1}, At: 50 * time.Millisecond})
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				_, h, err := chaos.Run(ctx, scenario, s.make(1, sim.Network{}), experiment.Settings{Seed: 1})
				if err == nil || !strings.Contains(err.Error(), "the run was ended") || len(h) == 0 {
					t.Errorf("Run() = %v with %d events, want an error that the run was ended, and the history so far", err, len(h))
				}
			})
		})
	}
}

// Every simulator records a change of a key under the name of the node operation (acquire, release and so on), even if the
// operation also notifies waiters.
func TestHistory_NamesOperationOfEachChange(t *testing.T) {
	for _, s := range simulators {
		t.Run(s.name, func(t *testing.T) {
			scenario := contentionScenario()
			scenario.Load.Work = load.Contend(load.LockUse{Wait: 1})
			_, h := s.play(t, 1, scenario, sim.Network{})
			named := make(map[string]int)
			for _, e := range h {
				if e.Kind == experiment.Changed {
					named[e.Op]++
				}
			}
			for _, op := range []string{"acquire", "release"} {
				if named[op] == 0 {
					t.Errorf("no change by %s", op)
				}
				delete(named, op)
			}
			for _, op := range []string{"extend", "heal", "handover"} {
				delete(named, op)
			}
			if len(named) > 0 {
				t.Errorf("the history has changes by unknown operations: %v", named)
			}
		})
	}
}
