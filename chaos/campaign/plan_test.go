package campaign

import (
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestPlan_RejectsShortDurationAndUnknownScenario(t *testing.T) {
	if err := (Plan{For: Shortest - 1}).Validate(); err == nil {
		t.Error("a plan that is too short is valid")
	}
	if err := (Plan{}).Validate(); err != nil {
		t.Errorf("the default plan: %v", err)
	}
	if _, err := (Plan{}).Named("nothing"); !errors.Is(err, ErrUnknown) {
		t.Errorf("Named(unknown scenario) = %v, want ErrUnknown", err)
	}
}

// Scenario names are unique, and each name has a scenario and a workload.
func TestScenarioNames_AreUniqueAndEachHasScenarioAndWorkload(t *testing.T) {
	names := Names()
	slices.Sort(names)
	if n := len(slices.Compact(slices.Clone(names))); n != len(names) {
		t.Errorf("%d names for %d scenarios", n, len(names))
	}
	loads := Loads(nil)
	for _, name := range names {
		if loads[name].Work == nil || loads[name].Open == nil {
			t.Errorf("clients of %s have no work or no lock", name)
		}
		if s, err := (Plan{}).Named(name); err != nil || s.Name != name {
			t.Errorf("Named(%q) = %q, %v", name, s.Name, err)
		}
	}
}

// Every scenario bootstraps its nodes once, before the run. After that, only the restart guard decides whether a node votes.
// Nodes that another lock library uses are not bootstrapped.
func TestPlan_BootstrapsNodesUnlessTestingAnotherLockLibrary(t *testing.T) {
	for _, name := range Names() {
		if s, err := (Plan{}).Named(name); err != nil || s.Prepare == nil || s.Quarantine <= ttl {
			t.Errorf("%s: nodes are not opened, or the quarantine is %v (%v)", name, s.Quarantine, err)
		}
		others := Plan{Open: func(experiment.Member) (experiment.Lock, error) { return nil, errors.New("none") }}
		if s, err := others.Named(name); err != nil || s.Prepare != nil {
			t.Errorf("%s: another library's nodes are opened (%v)", name, err)
		}
	}
}

// Every kind of fault that real servers support is injected on one target and on two, and never on more. The same seed
// produces the same faults, and faults do not overlap.
func TestPlan_FaultsAffectOnlyMinority(t *testing.T) {
	supported := make(map[experiment.FaultKind]map[int]bool)
	for _, d := range []time.Duration{Shortest, 30 * time.Second, 2 * time.Minute} {
		for seed := range uint64(5) {
			p := Plan{For: d, Seed: seed}
			for i, s := range p.Scenarios() {
				if again := p.Scenarios()[i]; !reflect.DeepEqual(again.Schedule, s.Schedule) {
					t.Errorf("%s of seed %d differs the second time", s.Name, seed)
				}
				if len(s.Schedule) == 0 || len(s.Breaks) > 0 {
					t.Errorf("%s for %v has no faults, or expects violations", s.Name, d)
				}
				checkSchedule(t, s, supported)
				// most is the number of leases that fit into the run if every lease is held for its whole TTL.
				if most := len(s.Load.Locks) * int(s.For/s.Load.TTL); s.Least.Contended > most {
					t.Errorf("%s for %v requires %d contended leases, and there is time for %d", s.Name, d, s.Least.Contended, most)
				}
			}
		}
	}
	for kind, sizes := range supported {
		if !sizes[1] || !sizes[2] {
			t.Errorf("%s has %v victims, want one and two", kind, sizes)
		}
	}
	if len(supported) < 27 {
		t.Errorf("only %d kinds are used", len(supported))
	}
}

func checkSchedule(t *testing.T, s experiment.Scenario, supported map[experiment.FaultKind]map[int]bool) {
	t.Helper()
	for i, f := range s.Schedule {
		victims := max(len(f.Nodes), len(f.Clients))
		if s.Name == "drift" || s.Name == "amnesia-guarded" || s.Name == "cut-holder" || s.Topology != experiment.Independent { // these scenarios affect more than a minority on purpose
			continue
		}
		if victims < 1 || victims > 2 || f.At+f.For > s.For {
			t.Errorf("%s: %v", s.Name, f)
		}
		if i > 0 {
			if last := s.Schedule[i-1]; last.At+last.For >= f.At {
				t.Errorf("%s: %v begins before the end of %v", s.Name, f, last)
			}
		}
		forgets := f.Kind == experiment.KillWiped || f.Kind == experiment.ShutdownWiped
		if forgets && f.For >= ttl/2 {
			t.Errorf("%s: %v: the leases end before the node returns", s.Name, f)
		}
		if supported[f.Kind] == nil {
			supported[f.Kind] = make(map[int]bool)
		}
		supported[f.Kind][victims] = true
	}
}

// Scenarios with unsupported faults are left out, and listed as omitted.
func TestPlan_OmitsUnsupportedFaults(t *testing.T) {
	p := Plan{Makes: func(kind experiment.FaultKind) bool { return kind != experiment.FullDisk }}
	if got := p.Omitted(); !slices.Equal(got, []string{string(experiment.FullDisk)}) {
		t.Errorf("omitted %q", got)
	}
	if _, err := p.Named(string(experiment.FullDisk)); !errors.Is(err, experiment.ErrUnsupported) || errors.Is(err, ErrUnknown) {
		t.Errorf("Named(full-disk) = %v, want ErrUnsupported", err)
	}
	for _, s := range p.Scenarios() {
		if slices.ContainsFunc(s.Schedule, func(f experiment.Fault) bool { return f.Kind == experiment.FullDisk }) {
			t.Errorf("%s has a full disk", s.Name)
		}
	}
}

func TestPlan_PrepareUsesTheOptionsOfIndependentServers(t *testing.T) {
	s, err := Plan{}.Named("mixed")
	testkit.Must(t, err)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0") // reserves an address, in case the dialer is ignored
	testkit.Must(t, err)
	defer listener.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var dialed atomic.Bool
	err = s.Prepare(ctx, []*redis.Options{{Addr: listener.Addr().String(), Dialer: func(context.Context, string, string) (net.Conn, error) {
		dialed.Store(true)
		cancel()
		return nil, net.ErrClosed
	}}})
	if !dialed.Load() {
		t.Errorf("Prepare did not use the server's dialer: %v", err)
	}
}
