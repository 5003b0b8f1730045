package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

const role = "controller"

// An election records the callbacks of its candidates.
type election struct {
	*testing.T
	nodes []string

	mu     sync.Mutex
	events []string
}

func newElection(t *testing.T) *election {
	e := &election{T: t}
	for _, server := range quorumtest.LockNodes(t, 3) {
		e.nodes = append(e.nodes, server.Addr())
	}
	return e
}

func (e *election) record(event string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.events = append(e.events, event)
}

func (e *election) recorded() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.events)
}

// await waits until the events have happened in this order, possibly with others in between.
func (e *election) await(want ...string) {
	e.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		missing := want
		for _, event := range e.recorded() {
			if len(missing) > 0 && event == missing[0] {
				missing = missing[1:]
			}
		}
		if len(missing) == 0 {
			return
		}
		if time.Now().After(deadline) {
			e.Fatalf("events %q, want %q among them", e.recorded(), want)
		}
	}
}

// join starts a candidate whose OnStartedLeading calls work. stop cancels the candidate and waits for it.
func (e *election) join(identity string, work func(context.Context)) (stop func()) {
	locker, err := redlock.Open(e.Context(), e.nodes)
	testkit.Must(e, err)
	ctx, cancel := context.WithCancel(e.Context())
	var running sync.WaitGroup
	running.Go(func() {
		defer locker.Close()
		err := RunElection(ctx, locker, role, identity, Callbacks{
			OnStartedLeading: func(ctx context.Context) { e.record(identity + " started"); work(ctx) },
			OnStoppedLeading: func() { e.record(identity + " stopped") },
			OnNewLeader:      func(leader string) { e.record(identity + " sees " + leader) },
		})
		if !errors.Is(err, context.Canceled) {
			e.Errorf("%s: %v", identity, err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	e.Cleanup(stop)
	return stop
}

func returnAtOnce(context.Context) {}

func TestRunElection_SuccessorStartsAfterLeaderFinishes(t *testing.T) {
	e := newElection(t)
	stopA := e.join("a", func(ctx context.Context) {
		<-ctx.Done()
		time.Sleep(200 * time.Millisecond) // gives the successor time to start too early
		e.record("a finished")
	})
	e.await("a started")
	e.await("a sees a")
	stopB, stopC := e.join("b", returnAtOnce), e.join("c", returnAtOnce)
	e.await("b sees a")
	e.await("c sees a")
	stopC()

	stopA()
	e.await("a finished", "a stopped")
	e.await("a finished", "b started")
	e.await("b sees a", "b sees b")
	e.record("shutdown")
	stopB()
	e.await("shutdown", "b stopped") // b leads until shutdown, although its callback returned at once
	if events := e.recorded(); slices.Contains(events, "c stopped") {
		t.Errorf("OnStoppedLeading was called for a candidate that never led: %q", events)
	}
}

// A leader that loses its lease becomes a candidate again. This differs from the leader election of Kubernetes' client-go.
func TestRunElection_CampaignsAgainAfterLostLease(t *testing.T) {
	e := newElection(t)
	e.join("a", func(ctx context.Context) {
		if <-ctx.Done(); errors.Is(context.Cause(ctx), redlock.ErrLost) {
			e.record("a lost")
		}
	})
	e.await("a started")
	onAllServers := func(args ...any) {
		for _, addr := range e.nodes {
			client := redis.NewClient(&redis.Options{Addr: addr})
			if err := errors.Join(client.Do(t.Context(), args...).Err(), client.Close()); err != nil {
				t.Fatal(err)
			}
		}
	}
	onAllServers("SET", role, "another owner")
	e.await("a lost", "a stopped")
	onAllServers("DEL", role)
	e.await("a stopped", "a started")
}
