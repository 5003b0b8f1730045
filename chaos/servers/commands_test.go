package servers

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Some faults are injected with a Redis command. While such a fault lasts, the server replies with the corresponding error.
// If two of the same kind overlap, the server recovers only when both have ended.
func TestCommandFaults_ServerRecoversOnlyAfterAllOverlappingFaultsEnd(t *testing.T) {
	for kind, says := range map[experiment.FaultKind]string{
		experiment.RefuseWrites: "OOM", experiment.MaxClients: tooManyClients, experiment.SlowCommand: "BUSY",
	} {
		t.Run(string(kind), func(t *testing.T) {
			p, r := startProcesses(t)
			c := proxiedClient(t, p)
			f := experiment.Fault{Kind: kind, Nodes: []int{0}, For: time.Second}
			first, second := inject(t, p, f), inject(t, p, f)
			broken := func() {
				t.Helper()
				if kind == experiment.MaxClients {
					if err := refused(t.Context(), p.nodes[0].server.Addr()); err != nil {
						t.Error(err)
					}
					return
				}
				err := set(t, c, "during")
				for tries := 0; isTimeout(err) && tries < 100; tries++ {
					err = set(t, c, "during") // the machine is busy, try again
				}
				if err == nil || !strings.Contains(err.Error(), says) {
					t.Errorf("a write was answered with %v, want %s", err, says)
				}
			}
			broken()
			first()
			broken()
			second()
			if err := c.Set(t.Context(), "after", "x", 0).Err(); err != nil {
				t.Errorf("SET after both faults ended: %v", err)
			}
			if kind != experiment.MaxClients && !faultTookEffect(r, kind) {
				t.Error("the history has no FaultMet event for the fault")
			}
		})
	}
}

func isTimeout(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}

func TestSleepFault_EndWaitsUntilServerAnswers(t *testing.T) {
	p, _ := startProcesses(t)
	c := proxiedClient(t, p)
	endFault := inject(t, p, experiment.Fault{Kind: experiment.Sleep, Nodes: []int{0}, For: 300 * time.Millisecond})
	endFault() // blocks until the server is awake
	if err := c.Ping(t.Context()).Err(); err != nil {
		t.Error(err)
	}
}

func TestInject_FlushesScriptsAndKillsConnections(t *testing.T) {
	p, _ := startProcesses(t)
	c := proxiedClient(t, p)
	script := redis.NewScript("return 1")
	if err := script.Load(t.Context(), c).Err(); err != nil {
		t.Fatal(err)
	}
	inject(t, p, experiment.Fault{Kind: experiment.FlushScripts, Nodes: []int{0}})()
	if err := script.EvalSha(t.Context(), c, nil).Err(); err == nil || !strings.HasPrefix(err.Error(), "NOSCRIPT") {
		t.Errorf("the script was answered with %v, want NOSCRIPT", err)
	}
	before := c.ClientID(t.Context()).Val()
	inject(t, p, experiment.Fault{Kind: experiment.KillConnections, Nodes: []int{0}})()
	var after int64
	for after == 0 { // the first request may find that the old connection is closed
		after = c.ClientID(t.Context()).Val()
	}
	if after == before {
		t.Errorf("connection %d was not closed", before)
	}
}

// A fault that needs a Redis command fails if the server is down or paused.
func TestCommandFaults_FailIfServerIsDownOrPaused(t *testing.T) {
	p, _ := startProcesses(t)
	for _, kind := range []experiment.FaultKind{experiment.Kill, experiment.Pause} {
		endFault := inject(t, p, experiment.Fault{Kind: kind, Nodes: []int{0}})
		if _, err := p.Inject(t.Context(), experiment.Fault{Kind: experiment.RefuseWrites, Nodes: []int{0}}); err == nil {
			t.Errorf("injecting RefuseWrites during %s succeeded, want an error", kind)
		}
		endFault()
	}
}

// A server does not answer after a clean shutdown. It restarts with its data after Shutdown, and without after
// ShutdownWiped.
func TestShutdownFault_RestartKeepsDataUnlessWiped(t *testing.T) {
	for _, kind := range []experiment.FaultKind{experiment.Shutdown, experiment.ShutdownWiped} {
		t.Run(string(kind), func(t *testing.T) {
			p, _ := startProcesses(t)
			c := proxiedClient(t, p)
			if err := c.Set(t.Context(), "before", "x", 0).Err(); err != nil {
				t.Fatal(err)
			}
			endFault := inject(t, p, experiment.Fault{Kind: kind, Nodes: []int{0}})
			if set(t, c, "during") == nil {
				t.Error("the server answers after its shutdown")
			}
			endFault()
			if remembers := slices.Contains(storedKeys(t, p), "before"); remembers != (kind == experiment.Shutdown) {
				t.Errorf("the key survived the restart: %v, want the opposite", remembers)
			}
		})
	}
}

// Clock faults change the clock of only the target server, and verifyClock detects a server that does not use the given
// clock.
func TestClockFaults_ChangeOnlyTargetServer(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
	s := mixed(1, time.Second)
	s.Nodes, s.Schedule = 2, experiment.Schedule{{Kind: experiment.ClockStep, Nodes: []int{0}}}
	p := NewProcesses(1)
	r := experiment.NewRecorder(p.Now, nil)
	if err := p.Start(t.Context(), s, r); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	}()
	ahead := func(node int) time.Duration {
		var shown time.Time
		if err := askServer(t.Context(), p.nodes[node].server, func(ctx context.Context, c *redis.Client) error {
			var err error
			shown, err = c.Time(ctx).Result()
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return time.Until(shown)
	}
	inject(t, p, experiment.Fault{Kind: experiment.ClockStep, Nodes: []int{0}, By: time.Hour})()
	if got := ahead(0); got < 59*time.Minute || got > time.Hour {
		t.Errorf("after a step of an hour its clock is %v ahead", got)
	}
	if got := ahead(1); got > time.Minute {
		t.Errorf("the other's clock is %v ahead", got)
	}
	before := ahead(0)
	endFault := inject(t, p, experiment.Fault{Kind: experiment.ClockRate, Nodes: []int{0}, Amount: 1001})
	if err := wait.Until(t.Context(), answerLimit, func(context.Context) error {
		if ahead(0) < before+time.Second {
			return errors.New("the server's clock is not running fast yet")
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
	endFault()
	other := p.nodes[1].server.(*localServer)
	if err := verifyClock(t.Context(), p.nodes[0].server, other.clock); err == nil {
		t.Error("a server with another clock was not noticed")
	}
}

// Ending a Sleep fault waits until the server answers. That wait must not block the end of a Pause fault on the same server,
// or neither would finish.
func TestSleepFault_DoesNotDeadlockWithPause(t *testing.T) {
	p, _ := startProcesses(t)
	awake := inject(t, p, experiment.Fault{Kind: experiment.Sleep, Nodes: []int{0}, For: 300 * time.Millisecond})
	resume := inject(t, p, experiment.Fault{Kind: experiment.Pause, Nodes: []int{0}})
	var ends sync.WaitGroup
	ends.Go(awake)
	time.Sleep(50 * time.Millisecond)
	resume()
	ends.Wait()
}
