package redlocktest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// A shop is the code that is tested.
type shop struct {
	locker *redlock.Locker
	pay    func(ctx context.Context) error
}

func (s *shop) charge(ctx context.Context) error {
	return s.locker.Do(ctx, "invoice:42", func(ctx context.Context, _ *redlock.Lease) error {
		return s.pay(ctx)
	}, redlock.WithMaxWait(2*time.Second))
}

func TestCharge_StopsWhenLockIsLost(t *testing.T) {
	locker := redlocktest.New(t)
	s := &shop{locker: locker.Locker, pay: func(ctx context.Context) error {
		locker.Lose("invoice:42") // in the middle of the payment
		return ctx.Err()
	}}
	if err := s.charge(t.Context()); !errors.Is(err, redlock.ErrLost) {
		t.Errorf("charge: %v, want ErrLost", err)
	}
}

func TestCharge_GivesUpIfLockIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the two seconds pass at once
		locker := redlocktest.New(t)
		locker.HoldElsewhere("invoice:42")
		s := &shop{locker: locker.Locker}
		if err := s.charge(t.Context()); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("charge: %v, want ErrHeld", err)
		}
	})
}

func TestCharge_FailsWithoutServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locker := redlocktest.New(t)
		locker.StopNodes(2) // of three
		s := &shop{locker: locker.Locker}
		if err := s.charge(t.Context()); !errors.Is(err, redlock.ErrNoQuorum) {
			t.Errorf("charge: %v, want ErrNoQuorum", err)
		}
		locker.StartNodes()
	})
}
