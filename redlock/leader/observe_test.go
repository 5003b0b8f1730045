package leader_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

func TestLeader_ReturnsCurrentHolder(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a, b := f.process("a").elector(), f.process("b").elector()
		_, err := b.Leader(t.Context())
		wantIs(t, "before", err, leader.ErrNoLeader)
		run(t, a, leader.Idle)
		sleep(time.Second)
		for e, self := range map[*leader.Elector]bool{a: true, b: false} {
			got, err := e.Leader(t.Context())
			if err != nil || got.Holder != "a" || got.Self != self || got.Role != role || got.ID == "" || (got.Token != 0) != self {
				t.Errorf("Leader: %+v, %v; want a, and Self to be %v", got, err, self)
			}
		}
		f.each(3, func(n *memnode.Node) { n.Kill(true) })
		_, err = b.Leader(t.Context())
		wantIs(t, "without a majority", err, redlock.ErrNoQuorum)
	})
}

func TestObserve_ReportsLeaderChangesAndErrors(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a, b := f.process("a").elector(), f.process("b").elector()
		ctx, cancel := context.WithCancel(t.Context())
		changes := b.Observe(ctx)
		expect := func(when, holder string, self bool, within time.Duration) {
			t.Helper()
			start := time.Now()
			for c := range changes {
				if c.Leader.Holder != holder {
					continue // skip intermediate changes
				}
				if c.Leader.Self != self || (holder == "") != errors.Is(c.Err, leader.ErrNoLeader) {
					t.Errorf("%s: Observe sent %+v, with the wrong Self or Err", when, c)
				}
				wantWithin(t, when, time.Since(start), 0, within)
				return
			}
			t.Fatalf("%s: the channel was closed", when)
		}
		expect("before", "", false, 0)
		run(t, a, leader.Idle)
		awaitIdle()
		expect("a leads", "a", false, leader.DefaultPoll)
		run(t, b, leader.Idle)
		sleep(time.Second)
		testkit.Must(t, a.Resign(t.Context()))
		expect("b leads", "b", true, handOver)
		f.each(5, func(n *memnode.Node) { n.Kill(true) })
		c := <-changes
		wantIs(t, "all nodes down", c.Err, redlock.ErrNoQuorum)
		cancel()
		for range changes {
		}
		closed := a.Observe(t.Context())
		<-closed
		_ = a.Close()
		for range closed {
		}
		if _, open := <-a.Observe(t.Context()); open {
			t.Error("Observe on a closed Elector sent a change, want a closed channel")
		}
	})
}

// A reader that falls behind gets only the latest change, not the intermediate ones.
func TestObserve_GivesSlowReaderOnlyLatestChange(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		a, b := f.process("a").elector(), f.process("b").elector()
		changes := b.Observe(t.Context())
		sleep(2 * time.Second)
		run(t, a, leader.Idle)
		sleep(10 * time.Second)
		if c := <-changes; c.Leader.Holder != "a" {
			t.Errorf("Observe sent %+v, want the current leader", c)
		}
		select {
		case c := <-changes:
			t.Errorf("Observe sent %+v, want nothing, because the leader has not changed", c)
		case <-time.After(time.Minute):
		}
	})
}
