package memnode_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// withDeadline returns an operation whose NotAfter is d from now.
func (b *bench) withDeadline(kind quorum.Kind, d time.Duration) quorum.Op {
	o := op(kind)
	o.NotAfter = b.clk.Now().Add(d)
	return o
}

func TestNotAfter_LateRequestWritesNothing(t *testing.T) {
	kinds := []quorum.Kind{quorum.Acquire, quorum.Heal}
	type test struct {
		hold, notAfter time.Duration
		want           []string
	}
	onBenches(t, map[string]test{
		"just in time": {3 * time.Second, 3 * time.Second, []string{"k=mine"}},
		"just late":    {3 * time.Second, 3*time.Second - 1, nil},
		"very late":    {time.Hour, time.Second, nil},
	}, func(b *bench, tc test) {
		for _, kind := range kinds {
			b.Delay(tc.hold, 0)
			b.wantLost(b.withDeadline(kind, tc.notAfter))
			b.wait(tc.hold - giveUp)
			b.wantValues(tc.want...)
			b.Wipe()
		}
	})
}

// Slack is how long after NotAfter a node may still execute a request, because the client knows the node's clock only
// approximately.
func TestAnswerSlack_EqualsLatestRoundTripTimePlusClockDrift(t *testing.T) {
	onBench(t, func(b *bench) {
		const (
			roundTrip = 300 * time.Millisecond
			drift     = time.Second/99 + 1 // 1% drift over one second, rounded up
		)
		b.wantSlack(drift, b.want(quorum.Mine, b.withDeadline(quorum.Acquire, time.Second)))
		b.Delay(100*time.Millisecond, 200*time.Millisecond)
		b.want(quorum.Mine, op(quorum.Acquire))
		b.wantSlack(roundTrip+drift, b.want(quorum.Mine, b.withDeadline(quorum.Heal, 700*time.Millisecond)))
		b.wantSlack(0, b.want(quorum.Mine, b.withDeadline(quorum.Extend, time.Second)))
		b.wantSlack(0, b.want(quorum.Mine, op(quorum.Acquire)))
		b.Cut()
		b.wantSlack(roundTrip+drift, b.want(quorum.Failed, b.withDeadline(quorum.Acquire, 700*time.Millisecond)))
		b.Restore()
		b.Delay(0, 0)
		b.wait(time.Hour) // a clock sample this old is not used
		b.wantSlack(drift, b.want(quorum.Mine, b.withDeadline(quorum.Acquire, time.Second)))
		b.wantSlack(time.Minute/99+1, b.want(quorum.Mine, b.withDeadline(quorum.Acquire, time.Hour)))
	})
}

func (b *bench) wantSlack(want time.Duration, answer quorum.Answer) {
	b.Helper()
	if answer.Slack != want {
		b.Errorf("slack = %v, want %v", answer.Slack, want)
	}
}

// NotAfter is a deadline on the client's clock, and the client knows the node's clock only to within one round trip. A node
// may therefore execute a request up to one round-trip time after NotAfter (the slack), but no later.
func TestNotAfter_IsExceededByAtMostSlack(t *testing.T) {
	for name, tc := range map[string]struct {
		beyond time.Duration
		want   []string
	}{
		"within the slack": {100 * time.Millisecond, []string{"k=mine"}},
		"beyond it":        {100*time.Millisecond + 1, nil},
	} {
		t.Run(name, func(t *testing.T) {
			onBench(t, func(b *bench) {
				b.Delay(100*time.Millisecond, 0) // the node reads its clock 100ms after the request was sent
				b.want(quorum.Free, op(quorum.Inspect))
				b.Delay(2*time.Second+tc.beyond, 0)
				b.wantLost(b.withDeadline(quorum.Acquire, 2*time.Second))
				b.wait(2 * time.Second)
				b.wantValues(tc.want...)
			})
		})
	}
}

// A node whose clock runs slow, but within the drift allowance, still executes nothing after NotAfter plus the slack.
func TestNotAfter_SlowNodeClockRunsNoRequestAfterDeadlinePlusSlack(t *testing.T) {
	onBench(t, func(b *bench) {
		b.SetClockRate(1 - clock.DefaultRate)
		b.want(quorum.Free, op(quorum.Inspect))
		b.wait(50 * time.Second)
		o := b.withDeadline(quorum.Acquire, giveUp)
		b.Pause()
		slack := b.want(quorum.Failed, o).Slack
		b.wait(slack + 1)
		b.Resume()
		b.wantValues()
	})
}

func TestStepClock_ForwardStepMakesNextAcquireMissItsDeadline(t *testing.T) {
	onBench(t, func(b *bench) {
		before := b.want(quorum.Free, op(quorum.Inspect)).NodeTime
		b.StepClock(time.Minute)
		if step := b.want(quorum.Late, b.withDeadline(quorum.Acquire, giveUp)).NodeTime - before; step != time.Minute {
			b.Errorf("node time went forward by %v, want 1m", step)
		}
		b.want(quorum.Mine, b.withDeadline(quorum.Acquire, giveUp))
	})
}

func TestStepClock_MovesKeyExpiry(t *testing.T) {
	type test struct{ step, want time.Duration }
	onBenches(t, map[string]test{
		"forward": {4 * time.Second, ttl - 4*time.Second},
		"back":    {-8 * time.Second, ttl + 8*time.Second},
	}, func(b *bench, tc test) {
		b.want(quorum.Mine, op(quorum.Acquire))
		b.StepClock(tc.step)
		if left := b.want(quorum.Mine, op(quorum.Inspect)).Remaining; left != tc.want {
			b.Errorf("remaining = %v, want %v", left, tc.want)
		}
		b.wait(tc.want - 1)
		b.want(quorum.Mine, op(quorum.Inspect))
		b.wait(1)
		b.want(quorum.Free, op(quorum.Inspect))
	})
}

func TestStepClock_BackwardDoesNotReviveExpiredKey(t *testing.T) {
	onBench(t, func(b *bench) {
		b.want(quorum.Mine, op(quorum.Acquire))
		b.wait(ttl)
		b.StepClock(-time.Minute)
		b.want(quorum.Free, op(quorum.Inspect))
	})
}

func TestSetClockRate_ScalesKeyExpiry(t *testing.T) {
	onBench(t, func(b *bench) {
		b.SetClockRate(2)
		b.want(quorum.Mine, op(quorum.Acquire))
		b.wait(ttl/2 - 1)
		b.want(quorum.Mine, op(quorum.Inspect))
		b.wait(1)
		b.want(quorum.Free, op(quorum.Inspect))
		b.SetClockRate(0)
		b.want(quorum.Mine, op(quorum.Acquire))
		b.wait(time.Hour)
		b.want(quorum.Mine, op(quorum.Inspect))
	})
}
