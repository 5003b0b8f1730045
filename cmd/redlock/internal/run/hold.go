package run

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/redlock"
)

// awaitMinHold keeps redlock alive while the Locker renews the lock for a --min-hold that the nodes cannot keep by themselves.
// The command has exited, so nothing that happens here changes the exit code.
//
// Ending the hold early would let a late machine repeat the job. So the first termination signal is only answered with a
// message. After a second signal, closing the Locker leaves the lock on the nodes for as long as MaxTTL allows.
func awaitMinHold(ctx context.Context, locker *redlock.Locker, signals *child.Signals, log *runLog) {
	if len(locker.Leases()) == 0 {
		return
	}
	log.holding(signals.Terminating)
	for {
		refused := signals.Terminating
		var ended error
		signalled := signals.RunUntilSignal(ctx, func(ctx context.Context) error {
			ended = locker.AwaitHolds(ctx)
			return nil
		})
		if errors.Is(ended, redlock.ErrLost) {
			log.holdLost(ended)
		}
		if signalled == nil || refused || !errors.Is(ended, context.Canceled) {
			return
		}
		log.holding(true)
	}
}
