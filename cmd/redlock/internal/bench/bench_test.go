package bench

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestReport_TextMatchesGoldenFile(t *testing.T) {
	times := latencies{Count: 10, P50: cli.Millis(120 * time.Microsecond), P99: cli.Millis(2500 * time.Microsecond), Max: cli.Millis(1234 * time.Millisecond)}
	p := Report{
		Nodes: []string{"a", "b", "c"}, Unavailable: []string{"c"}, TTL: cli.Millis(10 * time.Second), For: cli.Millis(time.Second), Interrupted: true,
		Loads:   []loadResult{{Callers: 64, PerSecond: 1234.4, Cycles: 10, Failures: 1, Failure: "no quorum", Acquire: times, Release: times}},
		HandOff: &handOffResult{Clients: 8, PerSecond: 250, HandOvers: 10, Gap: times},
	}
	doctest.Golden(t, "testdata/golden/bench.txt", p.String()+Report{Interrupted: true}.String()) // the second report was interrupted before any measurement
}

// A failingReleaseNode fails every release request. At the first such request, it also cancels the benchmark's context.
type failingReleaseNode struct {
	quorum.Node
	end context.CancelFunc
}

func (k failingReleaseNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if !slices.ContainsFunc(batch, func(op quorum.Op) bool { return op.Kind == quorum.Release }) {
		return k.Node.Ask(ctx, batch)
	}
	k.end()
	return slices.Repeat([]quorum.Answer{{Verdict: quorum.Failed, Err: errors.New("no answer")}}, len(batch))
}

// If the last releases fail after the measurement has stopped, the report must not claim that all locks were released.
func TestBench_CountsReleasesThatFailAfterMeasurement(t *testing.T) {
	measurements := map[string]func(context.Context, *bench, *redlock.Locker) (p Report, failures int64){
		"callers with their own locks": func(ctx context.Context, b *bench, locker *redlock.Locker) (p Report, failures int64) {
			result := b.load(ctx, locker, 1)
			return Report{Loads: []loadResult{result}}, result.Failures
		},
		"clients that compete for one": func(ctx context.Context, b *bench, _ *redlock.Locker) (p Report, failures int64) {
			result, err := b.handOff(ctx, 2)
			if err != nil {
				t.Error(err)
			}
			return Report{HandOff: result}, result.Failures
		},
	}
	for name, measure := range measurements {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, end := context.WithCancel(t.Context())
				defer end()
				node := failingReleaseNode{memnode.New("a", clock.System()), end}
				open := func(context.Context) (*redlock.Locker, error) {
					return redlock.NewWithNodes([]quorum.Node{node}, connect.QuietHooks(true))
				}
				locker := clitest.Must(open(ctx))
				defer locker.Close()
				got, failures := measure(ctx, &bench{open: open, length: time.Hour, progress: cli.NewProgress(io.Discard)}, locker)
				if text := got.String(); failures != 1 || !strings.Contains(text, "Locks whose release failed remain until they expire.") {
					t.Errorf("%d failures, want 1, in\n%s", failures, text)
				}
			})
		})
	}
}

// A slowNode replies after a delay.
type slowNode struct {
	quorum.Node
	delay time.Duration
}

func (n slowNode) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if err := clock.Sleep(ctx, n.delay); err != nil {
		return slices.Repeat([]quorum.Answer{{Verdict: quorum.Failed, Err: err}}, len(batch))
	}
	return n.Node.Ask(ctx, batch)
}

func TestBench_NamesNodeThatDoesNotReply(t *testing.T) {
	for delay, want := range map[time.Duration][]string{20 * time.Millisecond: nil, time.Hour: {"c"}} {
		for _, c := range []Command{{Callers: []int{1, 2}}, {Clients: 2}} {
			synctest.Test(t, func(t *testing.T) {
				node := func(name string, delay time.Duration) quorum.Node {
					return slowNode{memnode.New(name, clock.System()), delay}
				}
				nodes := []quorum.Node{node("a", 10*time.Millisecond), node("b", 10*time.Millisecond), node("c", delay)}
				open := func(context.Context) (*redlock.Locker, error) {
					return redlock.NewWithNodes(nodes, connect.QuietHooks(true))
				}
				b := &bench{open: open, length: 3 * time.Second, progress: cli.NewProgress(io.Discard)}
				if err := b.measure(t.Context(), c, new(Report)); err != nil || !slices.Equal(b.unavailable, want) {
					t.Errorf("%+v with a delay of %v: unavailable nodes %q, want %q: %v", c, delay, b.unavailable, want, err)
				}
			})
		}
	}
}

// A client that acquires the lock twice in a row does not count as a hand-over.
func TestHandOffMeter_CountsOnlyChangesOfHolder(t *testing.T) {
	r := handOffMeter{gap: newLatencyRecorder()}
	now := time.Now()
	for _, client := range []int{1, 1, 2, 1} {
		r.recordAcquire(client, now)
		r.recordRelease(client)
	}
	if got := r.gap.summary().Count; got != 2 {
		t.Errorf("%d hand-overs, want 2", got)
	}
}
