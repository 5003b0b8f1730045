package taskqueue

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

const (
	// moveInterval is how often the mover, the one consumer that moves a queue's delayed tasks, polls for due tasks. The
	// mover sleeps for sleepPerCommand per command of a poll, which bounds its command rate however many tasks there are.
	moveInterval    = time.Second
	sleepPerCommand = moveInterval / 2
	// moverTTL is the TTL of the mover key, and so how long other consumers wait before they replace a dead mover. The mover
	// renews the key every third of this time.
	moverTTL = 6 * time.Second
	// deniedMoverPause is how long a consumer that lacks a permission leaves the moving to consumers with other Redis users.
	deniedMoverPause = 5 * time.Second
)

// moveLoop tries to become the mover, the one consumer that moves the queue's delayed tasks, whenever the queue has none. It
// returns when ctx is canceled. base is the context for its Redis commands.
func (e *engine) moveLoop(ctx, base context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.noMover:
		}
		if err := e.moveTasks(ctx, base); notice.IsDenied(err) {
			_ = clock.Sleep(ctx, deniedMoverPause) // if ctx is canceled, the select returns
		}
	}
}

// moveTasks claims the mover key and then moves delayed tasks, until ctx is canceled or another consumer is the mover. It
// returns the error of its last poll, such as a missing permission.
func (e *engine) moveTasks(ctx, base context.Context) error {
	free, err := e.client.SetNX(base, e.names.mover, e.id, moverTTL).Result()
	if err == nil && !free {
		return nil // another consumer claimed the mover key first
	}
	// If the server rejected SETNX, for example because it is out of memory, no consumer can claim the mover key. Each
	// consumer then moves the due tasks once without holding the key, and returns.
	unelected := isServerError(err)
	p := promoter{fencedClient: fencedClient{client: e.client, names: e.names}}
	p.repairer.onLost = func() { e.hooks.add(e.log.indexLost) }
	e.clockSetBack.Store(true) // the clock may have been set back before this consumer became the mover
	err = nil
	for confirmed := time.Now(); ctx.Err() == nil; {
		if now := time.Now(); now.Sub(confirmed) >= moverTTL/3 {
			if confirmed = now; !e.isStillMover(base) {
				return nil
			}
		}
		if e.clockSetBack.CompareAndSwap(true, false) {
			p.needsRedelay, p.checked = true, 0
		}
		if p.needsRedelay {
			p.redelay(base)
		}
		var n int
		if n, err = p.promote(ctx, base); err != nil {
			e.reportError("move", err)
		}
		if unelected {
			return err
		} else if notice.IsDenied(err) {
			break
		}
		wait := moveInterval
		if err == nil && !p.firstDue.IsZero() {
			wait = min(wait, time.Until(p.firstDue))
		}
		_ = clock.Sleep(ctx, max(wait, time.Duration(n)*sleepPerCommand))
	}
	e.deleteKey(base, e.names.mover) // let another consumer take over at once
	return err
}

// isStillMover renews the mover key, and reports whether this consumer remains the mover. If this process was stalled,
// another consumer may have taken over; then the consumer with the greater ID remains the mover.
func (e *engine) isStillMover(ctx context.Context) bool {
	other, err := e.client.SetArgs(ctx, e.names.mover, e.id, redis.SetArgs{TTL: moverTTL, Get: true}).Result()
	return err != nil || other <= e.id // remain the mover after any error, including redis.Nil for an expired key
}
