package main

import (
	"context"
	"errors"
	"log"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/examples/gocron/internal/lockstep"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

func TestMain(m *testing.M) {
	config, isChild := lockstep.Child()
	if !isChild {
		os.Exit(quorumtest.LeakFree(m))
	}
	if err := serve(context.Background(), config); err != nil {
		log.Fatal(err)
	}
}

func serve(ctx context.Context, config lockstep.Config) error {
	locker, err := redlock.Open(ctx, config.Nodes)
	if err != nil {
		return err
	}
	defer locker.Close()
	elector, err := leader.New(locker, "scheduler")
	if err != nil {
		return err
	}
	defer elector.Close()
	go func() { _ = elector.Run(ctx, leader.Idle) }()
	return lockstep.Serve(config, skewElector{elector, time.Second})
}

// The first leader is killed and the second one shuts down. No tick runs twice, and each leader runs 40 ticks in a row.
func TestElector_RunsEachTickOnceAcrossLeaderChanges(t *testing.T) {
	config := lockstep.Config{LongJobs: true}
	for _, server := range quorumtest.LockNodes(t, 3) {
		config.Nodes = append(config.Nodes, server.Addr())
	}
	var processes []*process.Worker
	for range 3 {
		p, err := lockstep.Start(t.Context(), config)
		testkit.Must(t, err)
		t.Cleanup(func() { _ = p.Kill() })
		processes = append(processes, p)
	}
	shutDown := func(p *process.Worker) error { return p.End(time.Minute) }
	for _, stop := range []func(*process.Worker) error{(*process.Worker).Kill, shutDown, shutDown} {
		i := awaitStreak(t, processes, 40)
		if err := stop(processes[i]); err != nil {
			t.Fatal(err)
		}
		processes = slices.Delete(processes, i, i+1)
	}
}

// awaitStreak triggers ticks until one process has run n of them in a row, and returns that process's index.
func awaitStreak(t *testing.T, processes []*process.Worker, n int) int {
	t.Helper()
	last, streak := -1, 0
	for deadline := time.Now().Add(2 * time.Minute); streak < n; {
		outcomes, err := lockstep.Tick(processes...)
		testkit.Must(t, err)
		switch runner := slices.Index(outcomes, lockstep.Ran); {
		case slices.Contains(outcomes[runner+1:], lockstep.Ran):
			t.Fatalf("a tick ran twice: %q", outcomes)
		case time.Now().After(deadline):
			t.Fatalf("no process has run %d ticks in a row: %q", n, outcomes)
		case runner < 0:
			streak = 0
			time.Sleep(50 * time.Millisecond) // there is no leader yet
		case runner == last:
			streak++
		default:
			last, streak = runner, 1
		}
	}
	return last
}

// If a new leader's clock is behind, the last tick that the old leader ran may become due again on the new leader. To avoid
// running that tick twice, skewElector reports leadership only after maxSkew has passed.
func TestSkewElector_NewLeaderWaitsForMaxSkew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elector, err := leader.New(redlocktest.New(t).Locker, "scheduler")
		testkit.Must(t, err)
		defer elector.Close()
		go func() { _ = elector.Run(t.Context(), leader.Idle) }()
		adapter := skewElector{elector, time.Second}

		time.Sleep(999 * time.Millisecond)
		if err := elector.IsLeader(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := adapter.IsLeader(t.Context()); !errors.Is(err, leader.ErrNotLeader) {
			t.Errorf("IsLeader() within maxSkew of the election = %v, want ErrNotLeader", err)
		}
		time.Sleep(500 * time.Millisecond)
		if err := adapter.IsLeader(t.Context()); err != nil {
			t.Errorf("IsLeader() after maxSkew = %v, want nil", err)
		}
	})
}
