package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/usercode"
)

var healthCheck = usercode.Func{Name: "leader: a health check"}

// checkHealth calls the health check once in the goroutine of Run, if one is configured. A returned error wraps [ErrUnhealthy].
func (e *Elector) checkHealth(ctx context.Context) error {
	return e.checkWith(ctx, func(ctx context.Context) error { return healthCheck.Vet(e.cfg.check(ctx)) })
}

// checkWith is checkHealth with a function that calls the health check.
func (e *Elector) checkWith(ctx context.Context, check func(context.Context) error) error {
	if !e.cfg.hasCheck {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, e.cfg.checkEvery)
	defer cancel()
	err := check(ctx)
	if err == nil {
		err = ctx.Err() // a check that exceeds its timeout counts as failed
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnhealthy, err)
	}
	return nil
}

// awaitHealth blocks until the health check passes. It returns early with the error of ctx.
func (e *Elector) awaitHealth(ctx context.Context) error {
	for {
		err := e.checkHealth(ctx)
		if ended := contextError(ctx); ended != nil || err == nil {
			return ended
		}
		e.setCampaignErr(err)
		if clock.Sleep(ctx, e.cfg.checkEvery) != nil {
			return contextError(ctx)
		}
	}
}

// watchHealth runs the health check periodically, and cancels the term's context if the check fails or times out.
func (e *Elector) watchHealth(ctx context.Context, t *activeTerm) {
	for clock.Sleep(ctx, e.cfg.checkEvery) == nil {
		overdue := time.AfterFunc(e.cfg.checkEvery, func() {
			t.cancel(fmt.Errorf("%w: it did not return within %v", ErrUnhealthy, e.cfg.checkEvery))
		})
		err := e.checkWith(ctx, func(ctx context.Context) error {
			return healthCheck.Call(func() error { return e.cfg.check(ctx) })
		})
		overdue.Stop()
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, ErrUnhealthy) {
			t.cancel(err)
			return
		}
	}
}
