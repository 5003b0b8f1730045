package quorumtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// sampleInterval is the pause between two samples of a [StallWatch].
const sampleInterval = 10 * time.Millisecond

// A StallWatch measures stalls of the machine, so that a test in real time can tell a busy machine from a slow product.
// It sleeps and then writes to an idle Redis server, again and again. A stall is the time by which such a sample is late.
// It is safe for concurrent use.
type StallWatch struct {
	server *redisserver.Server

	mu sync.Mutex
	// due is when the current sample would end on a machine that took no time.
	due time.Time
	// longest holds the longest stall during each trial that is running.
	longest map[*Trial]time.Duration
}

// WatchStalls starts a StallWatch that lives as long as the test. The options apply to its server: with
// [redisserver.WithPersistence], a slow disk counts as a stall too.
func WatchStalls(t testing.TB, opts ...redisserver.Option) *StallWatch {
	t.Helper()
	w := &StallWatch{server: RedisServer(t, opts...), longest: make(map[*Trial]time.Duration)}
	client := redis.NewClient(&redis.Options{Addr: w.server.Addr(), MaxRetries: -1})
	if err := client.Ping(t.Context()).Err(); err != nil { // connecting is no stall
		t.Fatal(err)
	}
	w.due = time.Now().Add(sampleInterval)
	var samples sync.WaitGroup
	samples.Go(func() { w.takeSamples(t.Context(), client) })
	t.Cleanup(func() {
		_ = client.Close() // interrupts the current sample
		samples.Wait()
	})
	return w
}

func (w *StallWatch) takeSamples(ctx context.Context, client *redis.Client) {
	for clock.Sleep(ctx, sampleInterval) == nil {
		_ = client.Incr(ctx, "samples").Err() // a timeout shows as a stall
		w.mu.Lock()
		for trial, longest := range w.longest {
			w.longest[trial] = max(longest, time.Since(w.due))
		}
		w.due = time.Now().Add(sampleInterval)
		w.mu.Unlock()
	}
}

// A Trial is one run of the function that is passed to [StallWatch.Run]. It is not safe for concurrent use.
type Trial struct {
	// Repeats is the number of earlier runs. A trial can use it to allow more time.
	Repeats int

	missed []string
	// excuse is the shortest stall that would explain everything in missed.
	excuse time.Duration
}

// Miss records that the trial did not meet an expectation that depends on time. stall is the shortest stall of the
// machine that would explain that. Report all other failures to the test itself, so that they are never repeated.
func (t *Trial) Miss(stall time.Duration, format string, args ...any) {
	t.missed, t.excuse = append(t.missed, fmt.Sprintf(format, args...)), max(t.excuse, stall)
}

// Run calls trial, and fails the test if the trial calls [Trial.Miss]. But if the machine stalled during the trial for long
// enough to explain every miss, and the test has not failed otherwise, Run repeats the trial, at most maxRepeats times.
func (w *StallWatch) Run(t testing.TB, maxRepeats int, trial func(*Trial)) {
	t.Helper()
	for repeats := 0; ; repeats++ {
		current := &Trial{Repeats: repeats}
		stall := w.measure(current, trial)
		if len(current.missed) == 0 {
			return
		}
		summary := fmt.Sprintf("%s\nThe longest stall of the machine in run %d was %v. A stall of %v would explain the result.",
			strings.Join(current.missed, "\n"), repeats+1, stall.Round(100*time.Microsecond), current.excuse)
		if stall < current.excuse || t.Failed() || repeats >= maxRepeats {
			t.Error(summary)
			return
		}
		t.Log(summary, "Repeating the trial.")
	}
}

// measure runs a trial, and returns the longest stall during it, including a stall that has not ended yet.
func (w *StallWatch) measure(current *Trial, trial func(*Trial)) time.Duration {
	w.mu.Lock()
	w.longest[current] = 0
	w.mu.Unlock()
	trial(current)
	w.mu.Lock()
	defer w.mu.Unlock()
	defer delete(w.longest, current)
	return max(w.longest[current], time.Since(w.due))
}
