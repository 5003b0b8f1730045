package servers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/load"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// processLoads returns the loads of clients in separate processes, by the name of the scenario.
func processLoads() map[string]experiment.Load {
	return map[string]experiment.Load{
		"mixed": {Work: load.Contend(allLockUses())},
		"crash": {Work: func(context.Context, *experiment.Client) { panic("the client crashes") }},
		"leave": {Work: func(context.Context, *experiment.Client) { os.Exit(0) }}, //nolint:revive // the early exit is under test
		"cut": {Work: func(context.Context, *experiment.Client) {
			_, _ = os.Stdout.WriteString(`{"at":1,"kind":"acq`)
			os.Exit(0) //nolint:revive // the early exit is under test
		}},
	}
}

// allLockUses returns a LockUse in which clients use the lock in every possible way.
func allLockUses() load.LockUse {
	return load.LockUse{Wait: 0.5, Hurry: 0.1, Renew: 0.1, Whole: 0.15, Extend: 0.1, Abandon: 0.03}
}

// needsSeparateProcesses skips the test if clients cannot run in separate processes, which requires a clock that all
// processes share.
func needsSeparateProcesses(t *testing.T) {
	t.Helper()
	testkit.NeedProgram(t, "redis-server")
	if errNoSharedClock != nil {
		t.Skip(errNoSharedClock)
	}
}

// onProcesses returns the default invariants that can be checked on real servers, which do not report changes of keys.
func onProcesses(b judge.Bounds) []experiment.Invariant {
	return slices.DeleteFunc(judge.Default(b), func(i experiment.Invariant) bool { return i.Name == judge.OnlyOwnersChangeKeys.Name })
}

// mixed returns a scenario with all kinds of faults that real servers support.
func mixed(seed uint64, d time.Duration) experiment.Scenario {
	s := experiment.Scenario{
		Name:  "mixed",
		About: "real servers die, stand still and are cut off, a minority at a time, and clients stand still",
		Nodes: 5,
		Load:  experiment.Load{Clients: 4, Locks: []string{"a", "b"}, TTL: time.Second, Work: load.Contend(allLockUses())},
		For:   d,
		Holds: onProcesses(judge.Bounds{Nodes: 5, Lifetime: time.Second, Late: 2 * time.Second}),
		Least: experiment.Coverage{Acquired: 1},
	}
	s.Schedule = ProcessFaults(seed, s)
	return s
}

// run plays and judges a scenario, as chaos.Run does.
func run(ctx context.Context, s experiment.Scenario, cluster experiment.Cluster, settings experiment.Settings) (judge.Report, experiment.History, error) {
	h, err := experiment.Play(ctx, s, cluster, settings)
	return judge.Judge(s, h), h, err
}

// mustPlay runs the scenario, and fails the test if the report is not OK.
func mustPlay(t *testing.T, s experiment.Scenario, cluster experiment.Cluster, seed uint64) (judge.Report, experiment.History) {
	t.Helper()
	report, h, err := run(t.Context(), s, cluster, experiment.Settings{Seed: seed})
	if err != nil {
		t.Fatal(err)
	}
	wantOK(t, report)
	return report, h
}

func wantOK(t *testing.T, report judge.Report) {
	t.Helper()
	var text bytes.Buffer
	if err := report.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	t.Logf("\n%s", text.String())
	if !report.OK() {
		t.Errorf("the run of seed %d violated an invariant or had too little coverage", report.Seed)
	}
}

// shortestNodeTimeout is the least time that the lock waits for a node. A stall of that length makes requests fail.
const shortestNodeTimeout = 50 * time.Millisecond

// playEveryFault runs the scenario on a new cluster, and requires each planned fault to start and end on each target. Some
// faults start only when a client acquires a lock, so on a stalled machine the run may end before they start. In that case,
// the run is repeated with twice the duration.
func playEveryFault[C experiment.Cluster](t *testing.T, s experiment.Scenario, newCluster func(seed uint64) C, seed uint64) (r judge.Report, h experiment.History, cluster C) {
	t.Helper()
	quorumtest.WatchStalls(t, redisserver.WithPersistence()).Run(t, 4, func(trial *quorumtest.Trial) {
		cluster = newCluster(seed)
		r, h = mustPlay(t, s, cluster, seed)
		for _, missing := range missingFaults(s, h) {
			trial.Miss(shortestNodeTimeout, "%s", missing)
		}
		s.For *= 2
	})
	return r, h, cluster
}

// missingFaults lists the planned faults that did not start or end on each of their targets.
func missingFaults(s experiment.Scenario, h experiment.History) (missing []string) {
	for _, kind := range []experiment.Kind{experiment.FaultBegan, experiment.FaultEnded} {
		got, want := make(map[experiment.FaultKind]int), make(map[experiment.FaultKind]int)
		for _, f := range s.Schedule {
			want[f.Kind] += max(len(f.Nodes), 1) * max(len(f.Clients), 1)
		}
		for _, e := range h {
			if e.Kind == kind {
				got[e.Fault]++
			}
		}
		for fault, n := range want {
			if got[fault] != n {
				missing = append(missing, fmt.Sprintf("%s of %s: %d, want %d", kind, fault, got[fault], n))
			}
		}
	}
	return missing
}

// wantTokens checks that every lease has a fencing token, and that the order of the tokens was checked.
func wantTokens(t *testing.T, r judge.Report) {
	t.Helper()
	if r.Covered.Numbered != r.Covered.Acquired || r.Covered.Acquired == 0 {
		t.Errorf("%d of %d leases have a token", r.Covered.Numbered, r.Covered.Acquired)
	}
	if !slices.ContainsFunc(r.Verdicts, func(v judge.Verdict) bool { return v.Invariant == judge.TokensIncrease.Name }) {
		t.Error("the report has no verdict on the order of tokens")
	}
	t.Logf("%d leases with a token, %d of them raised", r.Covered.Numbered, r.Covered.TokenRaised)
}

func TestSeparateProcesses_RunEveryFaultAndExit(t *testing.T) {
	needsSeparateProcesses(t)
	const seed = 1
	s := mixed(seed, 3*time.Second)
	r, h, cluster := playEveryFault(t, s, func(seed uint64) *SeparateProcesses { return NewSeparateProcesses(seed) }, seed)
	wantTokens(t, r)
	for client := range s.Load.Clients {
		if !slices.ContainsFunc(h, func(e experiment.Event) bool {
			return e.Kind == experiment.Acquired && e.Client == experiment.ClientName(client)
		}) {
			t.Logf("%s acquired nothing", experiment.ClientName(client))
		}
		if cluster.clients[client].(*clientSlot).current.worker.Alive() {
			t.Errorf("the process of %s was not waited for", experiment.ClientName(client))
		}
	}
	for _, n := range cluster.nodes {
		if n.server.Alive() {
			t.Errorf("server %s is alive", n.name)
		}
	}
}

func TestProcesses_RunEveryFaultWithInProcessClients(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	const seed = 2
	s := mixed(seed, 2*time.Second)
	r, _, _ := playEveryFault(t, s, NewProcesses, seed)
	wantTokens(t, r)
}

// The checks detect that a majority of real servers has lost its data.
func TestProcesses_DataLossOnMajorityCausesMutualExclusionViolation(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	s := mixed(0, 6*time.Second)
	s.Name, s.About = "forgetful", "a majority forgets a lock the moment it was acquired"
	s.Calm = time.Second
	s.Load.Locks, s.Load.Work = []string{"a"}, load.Contend(load.LockUse{Hold: time.Second, Rest: 10 * time.Millisecond})
	s.Breaks, s.Holds = []experiment.Invariant{judge.MutualExclusion}, []experiment.Invariant{judge.WellFormed}
	s.Schedule = nil
	for at := range 10 {
		s.Schedule = append(s.Schedule, experiment.Fault{
			Kind: experiment.Wipe, At: time.Duration(at) * s.For / 10, On: experiment.Acquired, Nodes: []int{0, 1, 2},
		})
	}
	mustPlay(t, s, NewProcesses(3), 3)
}

// Servers are prepared before the first client starts. If that fails, the run returns an error.
func TestPrepare_ErrorStopsRunBeforeClientsStart(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	s := mixed(0, time.Second)
	s.Schedule, s.Holds, s.Least = nil, []experiment.Invariant{judge.WellFormed}, experiment.Coverage{}
	refusal := errors.New("not today")
	s.Prepare = func(ctx context.Context, servers []*redis.Options) error {
		for _, opts := range servers {
			c := redis.NewClient(opts)
			if err := errors.Join(c.Ping(ctx).Err(), c.Close()); err != nil {
				t.Error(err)
			}
		}
		if len(servers) != s.Nodes {
			t.Errorf("%d servers, want %d", len(servers), s.Nodes)
		}
		return refusal
	}
	if _, h, err := run(t.Context(), s, NewProcesses(1), experiment.Settings{}); !errors.Is(err, refusal) || len(h) > 0 {
		t.Errorf("Run: %v after %d events, want the refusal before any", err, len(h))
	}
}

func TestProcesses_RejectUnsupportedFaults(t *testing.T) {
	for _, kind := range []experiment.FaultKind{
		experiment.ClientRate, experiment.SuspendClient, experiment.Duplicate, experiment.Disconnect,
		experiment.KillByMemory, experiment.FullDisk,
	} {
		t.Run(string(kind), func(t *testing.T) {
			f := experiment.Fault{Kind: kind, Nodes: []int{0}, Clients: []int{0}, Amount: 1.1, For: time.Second}
			if _, err := NewProcesses(1).Inject(t.Context(), f); !errors.Is(err, experiment.ErrUnsupported) {
				t.Errorf("Inject() = %v, want ErrUnsupported", err)
			}
			s := mixed(1, time.Second)
			s.Schedule = experiment.Schedule{f}
			if _, _, err := run(t.Context(), s, NewSeparateProcesses(1), experiment.Settings{}); !errors.Is(err, experiment.ErrUnsupported) {
				t.Errorf("Run() = %v, want ErrUnsupported", err)
			}
		})
	}
}

// A client that exits too early is an error. Otherwise it would look like a client that is idle.
func TestSeparateProcesses_EarlyClientExitIsError(t *testing.T) {
	needsSeparateProcesses(t)
	for name, want := range map[string]string{
		"crash":   "the client crashes",
		"leave":   "the client exited in the middle of its work",
		"cut":     "the last line of its output is truncated",
		"unknown": "no load for scenario",
	} {
		t.Run(name, func(t *testing.T) {
			s := mixed(1, 500*time.Millisecond)
			s.Name, s.Nodes, s.Schedule, s.Calm = name, 1, nil, time.Millisecond
			_, _, err := run(t.Context(), s, NewSeparateProcesses(1), experiment.Settings{})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Run: %v, want an error with %q", err, want)
			}
		})
	}
}

func TestSeparateProcesses_MissingExecutableIsError(t *testing.T) {
	needsSeparateProcesses(t)
	s := mixed(1, 100*time.Millisecond)
	s.Nodes, s.Calm = 1, time.Millisecond
	s.Schedule = experiment.Schedule{{Kind: experiment.StopClient, Clients: []int{0}, For: time.Millisecond}}
	_, _, err := run(t.Context(), s, NewSeparateProcesses(1, "/nowhere/at/all"), experiment.Settings{})
	if err == nil || !strings.Contains(err.Error(), "starting c") {
		t.Errorf("Run() = %v, want an error about starting the client", err)
	}
}

// startProcesses starts nodes and the proxies of one client, without a run.
func startProcesses(t *testing.T) (*Processes, *experiment.Recorder) {
	t.Helper()
	testkit.NeedProgram(t, "redis-server")
	p := NewProcesses(1)
	r := experiment.NewRecorder(p.Now, nil)
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := p.Start(t.Context(), mixed(1, time.Second), r); err != nil {
		t.Fatal(err)
	}
	return p, r
}

func inject(t *testing.T, c experiment.Cluster, f experiment.Fault) (endFault func()) {
	t.Helper()
	end, err := c.Inject(t.Context(), f)
	if err != nil {
		t.Fatalf("%v: %v", f, err)
	}
	return func() {
		t.Helper()
		if err := end(); err != nil {
			t.Errorf("the end of %v: %v", f, err)
		}
	}
}

// proxiedClient returns a client that connects through the proxy between the first client and the first node.
func proxiedClient(t *testing.T, p *Processes) *redis.Client {
	t.Helper()
	m, err := p.Join(0, []int{0})
	if err != nil {
		t.Fatal(err)
	}
	m.Redis[0].MaxRetries, m.Redis[0].ContextTimeoutEnabled = -1, true
	c := redis.NewClient(m.Redis[0])
	t.Cleanup(func() { c.Close() })
	return c
}

// set sets a key, with a short timeout.
func set(t *testing.T, c *redis.Client, key string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	return c.Set(ctx, key, "x", time.Minute).Err()
}

// storedKeys returns the keys on the servers.
func storedKeys(t *testing.T, p *Processes) []string {
	t.Helper()
	events, err := p.foundKeys(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, e := range events {
		keys = append(keys, e.Name)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

func faultTookEffect(r *experiment.Recorder, kind experiment.FaultKind) bool {
	return slices.ContainsFunc(r.History(), func(e experiment.Event) bool { return e.Kind == experiment.FaultMet && e.Fault == kind })
}

// A write fails while the fault lasts. If two faults of the same kind overlap, writes succeed again only when both have
// ended. Only KillWiped loses earlier data.
func TestProcessFaults_BlockWritesUntilAllOverlappingFaultsEnd(t *testing.T) {
	for _, kind := range []experiment.FaultKind{
		experiment.Kill, experiment.KillWiped, experiment.Pause, experiment.Stall, experiment.CutAsks,
		experiment.CutReply, experiment.Cut, experiment.DropReply,
	} {
		t.Run(string(kind), func(t *testing.T) {
			p, r := startProcesses(t)
			c := proxiedClient(t, p)
			if err := c.Set(t.Context(), "before", "x", 0).Err(); err != nil {
				t.Fatal(err)
			}
			f := experiment.Fault{Kind: kind, Nodes: []int{0}, For: time.Second}
			first, second := inject(t, p, f), inject(t, p, f)
			if set(t, c, "during") == nil {
				t.Error("SET succeeded during the fault")
			}
			first()
			if set(t, c, "overlap") == nil {
				t.Error("SET succeeded although the second fault is still active")
			}
			second()
			if err := c.Set(t.Context(), "after", "x", 0).Err(); err != nil {
				t.Errorf("SET after both faults ended: %v", err)
			}
			if kind != experiment.KillWiped && !faultTookEffect(r, kind) {
				t.Error("the history has no FaultMet event for the fault")
			}
			keys := storedKeys(t, p)
			if !slices.Contains(keys, "after") {
				t.Errorf("keys = %q, want the key written after the faults", keys)
			}
			if remembers := slices.Contains(keys, "before"); remembers == (kind == experiment.KillWiped) {
				t.Errorf("keys = %q: the key from before the fault survived: %v, want the opposite", keys, remembers)
			}
		})
	}
}

func TestDelayFaults_SlowDownCommands(t *testing.T) {
	for _, kind := range []experiment.FaultKind{experiment.Delay, experiment.SlowReply} {
		t.Run(string(kind), func(t *testing.T) {
			p, r := startProcesses(t)
			c := proxiedClient(t, p)
			if err := c.Ping(t.Context()).Err(); err != nil {
				t.Fatal(err)
			}
			const by = 20 * time.Millisecond
			endFault := inject(t, p, experiment.Fault{Kind: kind, Nodes: []int{0}, By: by})
			start := time.Now()
			if err := c.Ping(t.Context()).Err(); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(start); took < by {
				t.Errorf("it took %v, want at least %v", took, by)
			}
			endFault()
			if !faultTookEffect(r, kind) {
				t.Error("the history has no FaultMet event for the fault")
			}
		})
	}
}

func TestResetAndWipe_TakeEffectImmediately(t *testing.T) {
	p, r := startProcesses(t)
	c := proxiedClient(t, p)
	if err := c.Set(t.Context(), "before", "x", 0).Err(); err != nil {
		t.Fatal(err)
	}
	inject(t, p, experiment.Fault{Kind: experiment.Reset, Nodes: []int{0}})()
	if !faultTookEffect(r, experiment.Reset) {
		t.Error("the open connection was not reset")
	}
	if got := storedKeys(t, p); !slices.Equal(got, []string{"before"}) {
		t.Errorf("keys %q after a reset", got)
	}
	inject(t, p, experiment.Fault{Kind: experiment.Wipe, Nodes: []int{0}})()
	if got := storedKeys(t, p); len(got) > 0 {
		t.Errorf("keys %q after a wipe", got)
	}
}

// A server that is killed during a pause is restarted, and stays paused until the pause ends.
func TestPause_ServerKilledAndRestartedDuringPauseStaysPaused(t *testing.T) {
	p, _ := startProcesses(t)
	c := proxiedClient(t, p)
	if err := c.Set(t.Context(), "before", "x", 0).Err(); err != nil {
		t.Fatal(err)
	}
	of := func(kind experiment.FaultKind) experiment.Fault { return experiment.Fault{Kind: kind, Nodes: []int{0}} }
	resume := inject(t, p, of(experiment.Pause))
	inject(t, p, of(experiment.Wipe))()
	revive := inject(t, p, of(experiment.Kill))
	revive()
	if set(t, c, "during") == nil {
		t.Error("the server answers before its pause is over")
	}
	resume()
	if got := storedKeys(t, p); slices.Contains(got, "before") {
		t.Errorf("keys = %q, want the Wipe to have removed the earlier key", got)
	}
}

// Look searches all servers for leftover keys. It must return an error if a server is down, because that server could have
// leftover keys.
func TestLook_LeftoverKeySearchFailsIfServerIsDown(t *testing.T) {
	p, _ := startProcesses(t)
	endFault := inject(t, p, experiment.Fault{Kind: experiment.Kill, Nodes: []int{4}})
	defer endFault()
	if err := p.Look(t.Context()); err == nil || !strings.Contains(err.Error(), "n5") {
		t.Errorf("Look: %v, want an error of n5", err)
	}
}

// Look reports lock keys that are still there after the scenario's lock TTL has passed, but not keys that expire before
// then. It reports the library's metadata keys only if they have no TTL, and never reports redlock:meta.
func TestLook_ReportsLeftoverKeys(t *testing.T) {
	p, r := startProcesses(t)
	c := proxiedClient(t, p)
	for key, ttl := range map[string]time.Duration{
		"brief": 500 * time.Millisecond, "long": time.Minute, "endless": 0, "redlock:meta": 0, "redlock:record": time.Minute, "redlock:endless": 0,
	} {
		if err := c.Set(t.Context(), key, "mine", ttl).Err(); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Look(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := make(map[string]bool)
	for _, e := range r.History() {
		if e.Kind != experiment.Found {
			continue
		}
		if e.Node != "n1" || (e.Remaining < 0) != strings.HasSuffix(e.Name, "endless") {
			t.Errorf("found %+v", e)
		}
		got[e.Name] = true
	}
	if len(got) != 3 || !got["long"] || !got["endless"] || !got["redlock:endless"] {
		t.Errorf("found %v, want the key that lives long, and the key and the record without a TTL", got)
	}
}

// overlappingPauses returns a scenario in which the only client is paused by two faults at the same time.
func overlappingPauses() experiment.Scenario {
	s := mixed(1, 2*time.Second)
	s.Load.Clients, s.Nodes, s.Calm = 1, 1, time.Second
	s.Holds = []experiment.Invariant{judge.WellFormed}
	s.Schedule = experiment.Schedule{
		{Kind: experiment.StopClient, On: experiment.Acquired, Clients: []int{0}, For: 600 * time.Millisecond},
		{Kind: experiment.StopClient, On: experiment.Acquired, Clients: []int{0}, For: 300 * time.Millisecond},
	}
	return s
}

func TestStopClient_OverlappingPausesOfInProcessClientStartAndEnd(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	playEveryFault(t, overlappingPauses(), NewProcesses, 1)
}

// When a client process is killed, the harness records the end of its pending acquire attempts and of its leases in the
// history. It then starts a new process for that client.
func TestKillClient_EndsLeasesAndRestartsClient(t *testing.T) {
	needsSeparateProcesses(t)
	s := mixed(1, 4*time.Second)
	s.Schedule = nil
	for i := range 6 {
		s.Schedule = append(s.Schedule, experiment.Fault{
			Kind: experiment.KillClient, At: time.Duration(i) * 500 * time.Millisecond, For: 200 * time.Millisecond, On: experiment.Acquired,
		})
	}
	s.Holds = append(s.Holds, judge.Liveness(2*s.Load.TTL))
	r, h := mustPlay(t, s, NewSeparateProcesses(1), 1)
	if r.Covered.Faults[experiment.KillClient] < 3 {
		t.Errorf("%d clients were killed, want at least 3", r.Covered.Faults[experiment.KillClient])
	}
	var dead, told int
	for i, e := range h {
		if e.Err == errKilled.Error() {
			told++
		}
		if e.Kind == experiment.FaultEnded && slices.ContainsFunc(h[i:], func(later experiment.Event) bool {
			return later.Kind == experiment.Acquired && later.Client == e.Client
		}) {
			dead++
		}
	}
	if told == 0 || dead == 0 {
		t.Errorf("%d leases and attempts ended with their killed client, and %d clients acquired a lock afterwards; want some of both", told, dead)
	}
}

// A stopped process records nothing until it continues.
func TestStopClient_PausedProcessRecordsNothing(t *testing.T) {
	needsSeparateProcesses(t)
	_, h, cluster := playEveryFault(t, overlappingPauses(), func(seed uint64) *timedStops {
		return &timedStops{SeparateProcesses: NewSeparateProcesses(seed)}
	}, 1)
	if len(cluster.stops) != 2 {
		t.Fatalf("%d stops, want 2", len(cluster.stops))
	}
	for _, stop := range cluster.stops {
		for _, e := range h {
			if e.Client != "" && e.Fault == "" && stop[0] < e.At && e.At < stop[1] {
				t.Errorf("%s of %s at %v, but the client was paused from %v to %v", e.Kind, e.Client, e.At, stop[0], stop[1])
			}
		}
	}
}

// timedStops records the times in which a fault was certainly active.
type timedStops struct {
	*SeparateProcesses

	mu    sync.Mutex
	stops [][2]time.Duration
}

func (c *timedStops) Inject(ctx context.Context, f experiment.Fault) (endFault func() error, err error) {
	end, err := c.SeparateProcesses.Inject(ctx, f)
	from := c.Now()
	return func() error {
		c.mu.Lock()
		c.stops = append(c.stops, [2]time.Duration{from, c.Now()})
		c.mu.Unlock()
		return end()
	}, err
}

func TestProcessFaults_LeaveMajorityHealthy(t *testing.T) {
	for seed := range uint64(50) {
		s := mixed(seed, time.Minute)
		if other := ProcessFaults(seed, s); !slices.EqualFunc(s.Schedule, other, func(a, b experiment.Fault) bool { return a.String() == b.String() }) {
			t.Fatalf("seed %d gives two schedules", seed)
		}
		if err := s.Validate(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		var sick experiment.Fault
		for _, f := range s.Schedule {
			if f.Kind.Target() != experiment.TargetNodes && len(f.Clients) > 0 {
				continue
			}
			if len(f.Nodes) > 2 || f.At < sick.At+sick.For {
				t.Errorf("seed %d: %q and %q take more than a minority", seed, sick, f)
			}
			sick = f
		}
	}
}

// This is a run of 10 minutes with five real servers, four client processes and all kinds of faults.
func TestProveProcesses_LongRunWithAllFaults(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	needsSeparateProcesses(t)
	seed, d := proveSettings(t)
	s := mixed(seed, d)
	s.Holds = onProcesses(judge.Bounds{Nodes: 5, Lifetime: s.Load.TTL, Late: 2 * time.Second, Idle: 5 * time.Second})
	s.Calm = 30 * time.Second
	s.Least = experiment.Coverage{Acquired: int(d / time.Second), Contended: int(d / (2 * time.Second)), Faults: make(map[experiment.FaultKind]int)}
	for _, f := range s.Schedule {
		s.Least.Faults[f.Kind] = 1
	}
	_, h := mustPlay(t, s, NewSeparateProcesses(seed), seed)
	for _, missing := range missingFaults(s, h) {
		t.Error(missing)
	}
	wantEveryClientServed(t, s, h)
	t.Logf("%d CPUs, %d planned faults, %d events", runtime.NumCPU(), len(s.Schedule), len(h))
	if path := os.Getenv("REDLOCK_HISTORY"); path != "" {
		writeHistory(t, path, h)
	}
}

// wantEveryClientServed checks that each client acquires a lock after the faults have ended. Checking the total would miss a
// single client that has permanently lost its connections to the nodes.
func wantEveryClientServed(t *testing.T, s experiment.Scenario, h experiment.History) {
	t.Helper()
	healed := h[slices.IndexFunc(h, func(e experiment.Event) bool { return e.Kind == experiment.Healed })].At
	for client := range s.Load.Clients {
		var acquired, refused int
		var last string
		for _, e := range h {
			switch {
			case e.At < healed || e.Client != experiment.ClientName(client):
			case e.Kind == experiment.Acquired:
				acquired++
			case e.Kind == experiment.Refused:
				refused, last = refused+1, e.Err
			}
		}
		if acquired == 0 {
			t.Errorf("%s got nothing in a healthy fleet, and was refused %d times, the last time with: %s",
				experiment.ClientName(client), refused, last)
		}
	}
}

// proveSettings returns the duration from REDLOCK_FOR, and the first seed of REDLOCK_SEEDS.
func proveSettings(t *testing.T) (seed uint64, d time.Duration) {
	t.Helper()
	seed, d = 42, 10*time.Minute
	if text := os.Getenv("REDLOCK_SEEDS"); text != "" {
		if _, err := fmt.Sscan(text, &seed); err != nil {
			t.Fatalf("REDLOCK_SEEDS: %v", err)
		}
	}
	if text := os.Getenv("REDLOCK_FOR"); text != "" {
		var err error
		if d, err = time.ParseDuration(text); err != nil {
			t.Fatalf("REDLOCK_FOR: %v", err)
		}
	}
	return seed, d
}

func writeHistory(t *testing.T, path string, h experiment.History) {
	t.Helper()
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := h.WriteTo(file); err != nil {
		t.Fatal(err)
	}
}

// If a paused client is killed, ending the pause must not fail, although a new process has replaced the paused one.
func TestKillClient_WorksWhileClientIsPaused(t *testing.T) {
	needsSeparateProcesses(t)
	s := overlappingPauses()
	// The pause needs a grant. On a busy machine the first process can be killed before it has one, and its replacement can
	// take seconds to start.
	s.For = 6 * time.Second
	s.Schedule = experiment.Schedule{
		{Kind: experiment.StopClient, On: experiment.Acquired, Clients: []int{0}, For: time.Second},
		{Kind: experiment.KillClient, At: 700 * time.Millisecond, Clients: []int{0}, For: 100 * time.Millisecond},
	}
	playEveryFault(t, s, func(seed uint64) *SeparateProcesses { return NewSeparateProcesses(seed) }, 1)
}
