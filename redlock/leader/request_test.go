package leader_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

func TestRequestResign_MakesRemoteLeaderStepDown(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var h history
		a, b, c := f.process("a").elector(), f.process("b").elector(), f.process("c").elector()
		wantIs(t, "without a leader", c.RequestResign(t.Context()), leader.ErrNoLeader)
		run(t, a, h.work("a", nil))
		sleep(time.Second)
		run(t, b, h.work("b", nil))
		f.each(2, func(n *memnode.Node) { n.Kill(false) }) // a request needs only a majority
		for range 5 {
			sleep(10 * time.Second)
			before := h.latest(t)
			asked := time.Now()
			testkit.Must(t, c.RequestResign(t.Context()))
			wantWithin(t, "request", time.Since(asked), 0, 3*leader.DefaultPoll)
			sleep(5 * time.Second)
			after := h.latest(t)
			if after.process == before.process {
				t.Errorf("%s leads again", after.process)
			}
			all := h.all()
			wantIs(t, "cause", all[len(all)-2].cause, leader.ErrResigned)
			if len(f.nodes[4].Keys()) != 1 {
				t.Errorf("the nodes keep %v, want the role alone", f.nodes[4].Keys())
			}
		}
		if n := len(h.all()); n != 6 {
			t.Errorf("%d terms, want one more than requests", n)
		}
		h.check(t)
	})
}

func TestRequestResign_CalledByLeaderEndsItsOwnTerm(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var h history
		a := f.process("a").elector()
		run(t, a, h.work("a", nil))
		sleep(time.Second)
		if err := a.RequestResign(t.Context()); err != nil {
			t.Errorf("RequestResign: %v", err)
		}
		wantIs(t, "cause", h.latest(t).cause, leader.ErrResigned)
	})
}

// A request to resign names the term that should end. A request that arrives after that term must not end a later one.
func TestRequestResign_LateRequestDoesNotEndLaterTerm(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var h history
		p := f.process("a")
		a := p.elector()
		run(t, a, h.work("a", nil))
		sleep(time.Second)
		old, err := a.Leader(t.Context())
		testkit.Must(t, err)
		testkit.Must(t, a.Resign(t.Context()))
		sleep(5 * time.Second)
		mark, err := f.process("late").TryAcquire(t.Context(), role+":resign", redlock.WithHolder(old.ID))
		testkit.Must(t, err)
		terms := len(h.all())
		sleep(30 * time.Second)
		if now := h.latest(t); !now.end.IsZero() || len(h.all()) != terms {
			t.Errorf("a request for an earlier term ended a later one: the latest is %+v, and %d terms began since", now, len(h.all())-terms)
		}
		_ = mark.Release(t.Context())
	})
}

// RequestResign stores its request as a key on the nodes. If the role's holder never reacts, that key must be deleted when
// the caller's context expires.
func TestRequestResign_IsWithdrawnWhenContextExpires(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		if _, err := f.process("foreign").TryAcquire(t.Context(), role); err != nil { // the holder is not an Elector
			t.Fatal(err)
		}
		e := f.process("a").elector()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		wantIs(t, "RequestResign", e.RequestResign(ctx), context.DeadlineExceeded)
		awaitIdle()
		for _, key := range f.nodes[0].Keys() {
			if key.Key != role {
				t.Errorf("%q is left", key.Key)
			}
		}
	})
}
