package leader_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

func TestHealthCheck_FailureEndsTermAndBlocksReelection(t *testing.T) {
	sick := errors.New("disk full")
	withFleet(t, func(t *testing.T, f *fleet) {
		var h history
		var ill atomic.Pointer[error]
		a := f.process("a").elector(leader.WithHealthCheck(func(context.Context) error {
			if err := ill.Load(); err != nil {
				return *err
			}
			return nil
		}, time.Second))
		b := f.process("b").elector()
		run(t, a, h.work("a", nil))
		sleep(10 * time.Second)
		run(t, b, h.work("b", nil))
		sleep(time.Second / 2)
		ill.Store(&sick)
		sleep(time.Second)
		all := h.all()
		if len(all) != 2 {
			t.Fatalf("terms %+v, want that of a and that of b", all)
		}
		wantIs(t, "cause", all[0].cause, leader.ErrUnhealthy)
		wantIs(t, "cause", all[0].cause, sick)
		sleep(5 * time.Second)
		wantIs(t, "Healthy", a.Healthy(0), sick)
		_ = b.Close()
		sleep(time.Minute)
		if len(h.all()) != 2 {
			t.Errorf("terms %+v: a leads although its health check fails", h.all())
		}
		ill.Store(nil)
		sleep(3 * time.Second)
		if now := h.latest(t); now.process != "a" || !now.end.IsZero() {
			t.Errorf("the latest term is %+v, want one of a that goes on", now)
		}
		if err := a.Healthy(0); err != nil {
			t.Errorf("Healthy: %v", err)
		}
		h.check(t)
	})
}

// A health check that hangs and ignores its context counts as failed. The check runs twice before the term and then once a
// second, so its fifth call begins 3 s into the term, and times out at 4 s.
func TestHealthCheck_HangCountsAsFailure(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var h history
		asked, free := 0, make(chan struct{})
		a := f.process("a").elector(leader.WithHealthCheck(func(context.Context) error {
			if asked++; asked == 5 {
				<-free
			}
			return nil
		}, time.Second))
		run(t, a, h.work("a", nil))
		sleep(time.Second / 2)
		run(t, f.process("b").elector(), h.work("b", nil))
		sleep(10 * time.Second)
		all := h.all()
		if len(all) != 2 || all[1].process != "b" {
			t.Fatalf("terms %+v, want b to have taken over", all)
		}
		wantIs(t, "cause", all[0].cause, leader.ErrUnhealthy)
		wantWithin(t, "end", all[0].end.Sub(all[0].start), 4*time.Second, 4*time.Second)
		close(free)
	})
}

// If a health check panics after the election but before the leader function starts, the role is released.
func TestHealthCheck_PanicReleasesRole(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		asked := 0
		e := f.process("a").elector(leader.WithHealthCheck(func(context.Context) error {
			if asked++; asked == 2 {
				panic("fallen")
			}
			return nil
		}, time.Second))
		func() {
			defer func() { _ = recover() }()
			_ = e.Run(t.Context(), leader.Idle)
			t.Error("the panic was swallowed")
		}()
		awaitIdle()
		if keys := f.nodes[0].Keys(); len(keys) != 0 {
			t.Errorf("the nodes keep %v", keys)
		}
	})
}

func TestHealthy_ReportsStuckWorkAndPermanentErrors(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		e := f.process("a").elector()
		wantIs(t, "before Run", e.Healthy(0), leader.ErrNotRunning)
		run(t, e, func(ctx context.Context, _ leader.Term) error {
			<-ctx.Done()
			sleepOnly(time.Minute)
			return nil
		})
		sleep(time.Second)
		if err := e.Healthy(0); err != nil {
			t.Errorf("while leading: %v", err)
		}
		go func() { _ = e.Resign(t.Context()) }()
		sleep(30 * time.Second)
		if err := e.Healthy(31 * time.Second); err != nil {
			t.Errorf("work that is late, but not yet too late: %v", err)
		}
		wantIs(t, "work that is too late", e.Healthy(29*time.Second), leader.ErrResigned)
		wantIs(t, "work that is too late", e.Healthy(29*time.Second), leader.ErrStuck)
		sleep(40 * time.Second)
		if err := e.Healthy(0); err != nil {
			t.Errorf("after the work has returned: %v", err)
		}

		refused := f.process("b")
		f.each(5, func(n *memnode.Node) {
			n.Refuse(&redlock.NodeError{Node: n.Name(), Code: "NOAUTH", Permanent: true, Err: errors.New("no password")})
		})
		b := refused.elector()
		run(t, b, leader.Idle)
		sleep(time.Second)
		wantIs(t, "Healthy while all nodes reject the password", b.Healthy(0), redlock.ErrNoQuorum)
		f.each(5, func(n *memnode.Node) { n.Refuse(nil) })
	})
}
