package containers

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// startFleet starts containers for one test.
func startFleet(t *testing.T, nodes int) (*Fleet, []*server) {
	t.Helper()
	needsEngine(t)
	f := NewFleet(func(text string) { t.Log(text) })
	started, err := f.Start(t.Context(), experiment.Scenario{Nodes: nodes})
	if err != nil {
		t.Fatal(err)
	}
	var servers []*server
	for _, s := range started {
		servers = append(servers, s.(*server))
	}
	t.Cleanup(func() {
		for _, s := range servers {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return f, servers
}

func clientOf(t *testing.T, s *server) *redis.Client {
	t.Helper()
	c := redis.NewClient(&redis.Options{Addr: s.Addr(), MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true, DialTimeout: time.Second})
	t.Cleanup(func() { c.Close() })
	return c
}

// After each kind of fault that stops a container, the server restarts with or without its data. The other server keeps
// running.
func TestContainerRestart_LosesDataOnlyIfWipeIsRequested(t *testing.T) {
	_, servers := startFleet(t, 2)
	s, other := servers[0], servers[1]
	for _, tc := range []struct {
		kind   experiment.FaultKind
		forget bool
	}{
		{experiment.Kill, false},
		{experiment.KillWiped, true},
		{experiment.Shutdown, false},
		{experiment.ShutdownWiped, true},
		{experiment.KillByMemory, false},
		{experiment.FullDisk, false},
		{experiment.Kill, false},
	} {
		t.Run(string(tc.kind), func(t *testing.T) {
			start := time.Now()
			if err := clientOf(t, s).Set(t.Context(), "before", string(tc.kind), 0).Err(); err != nil {
				t.Fatal(err)
			}
			if err := s.Down(t.Context(), tc.kind); err != nil {
				t.Fatal(err)
			}
			if s.Alive() || clientOf(t, s).Ping(t.Context()).Err() == nil {
				t.Error("the server still runs")
			}
			if err := clientOf(t, other).Ping(t.Context()).Err(); err != nil {
				t.Errorf("PING of the other server: %v", err)
			}
			if err := s.Up(t.Context(), tc.forget); err != nil {
				t.Fatal(err)
			}
			got, err := clientOf(t, s).Get(t.Context(), "before").Result()
			if tc.forget && !errors.Is(err, redis.Nil) || !tc.forget && got != string(tc.kind) {
				t.Errorf("after the restart it has %q (%v)", got, err)
			}
			t.Logf("down and up again in %v", time.Since(start))
		})
	}
}

// A disconnected server does not respond. It responds again after the fault.
func TestDisconnect_BlocksServerUntilFaultEnds(t *testing.T) {
	_, servers := startFleet(t, 1)
	s := servers[0]
	endFault, err := s.Inject(t.Context(), experiment.Fault{Kind: experiment.Disconnect})
	if err != nil {
		t.Fatal(err)
	}
	if clientOf(t, s).Ping(t.Context()).Err() == nil {
		t.Error("the disconnected server responds")
	}
	if err := endFault(); err != nil {
		t.Fatal(err)
	}
	if err := clientOf(t, s).Ping(t.Context()).Err(); err != nil {
		t.Error(err)
	}
}

// A paused server accepts a command, and executes it after Resume.
func TestPause_DelaysCommandUntilResume(t *testing.T) {
	_, servers := startFleet(t, 1)
	s := servers[0]
	c := clientOf(t, s)
	if err := c.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if err := s.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	answer := make(chan error, 1)
	go func() { answer <- c.Set(t.Context(), "late", "x", 0).Err() }()
	select {
	case err := <-answer:
		t.Errorf("the paused server responded: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	if err := s.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-answer; err != nil {
		t.Error(err)
	}
}

// The clock of one container changes, and those of others do not.
func TestClockStep_AffectsOnlyOneContainer(t *testing.T) {
	_, servers := startFleet(t, 2)
	endFault, err := servers[0].Inject(t.Context(), experiment.Fault{Kind: experiment.ClockStep, By: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []time.Duration{time.Hour, 0} {
		shown, err := clientOf(t, servers[i]).Time(t.Context()).Result()
		if got := time.Until(shown).Round(time.Minute); err != nil || got != want {
			t.Errorf("server %d is %v ahead (%v), want %v", i, got, err, want)
		}
	}
	if err := endFault(); err != nil {
		t.Error(err)
	}
}
