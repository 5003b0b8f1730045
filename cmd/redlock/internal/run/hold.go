package run

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// awaitMinHold keeps redlock alive while the Locker renews the lock for a --min-hold that the nodes cannot keep by themselves.
// The command has exited, so nothing that happens here changes the exit code.
//
// Ending the hold early would let a late machine repeat the job. So the first request to terminate is only answered with a
// message. After a second request, closing the Locker leaves the lock on the nodes for as long as MaxTTL allows.
func awaitMinHold(env *cli.Env, locker *redlock.Locker, signals *child.Signals, log *runLog) {
	if len(locker.Leases()) == 0 {
		return
	}
	beginHold(env, signals, log)
	for tolerated := max(signals.Requests(), 1); ; {
		answered := signals.Terminating
		var ended error
		signalled := signals.RunUntilSignal(env.Ctx, func(ctx context.Context) error {
			ended = locker.AwaitHolds(ctx)
			return nil
		})
		if errors.Is(ended, redlock.ErrLost) {
			log.holdLost(ended)
		}
		if signalled == nil || signals.Requests() > tolerated || !errors.Is(ended, context.Canceled) {
			return
		}
		if !answered {
			log.holding(true)
		}
	}
}

// beginHold reports the hold, and closes the pipes that the command has finished with. Standard error stays open for redlock's own
// messages, unless it would keep the pipe of standard output open, as in "2>&1 | mail".
func beginHold(env *cli.Env, signals *child.Signals, log *runLog) {
	merged := false
	if env.Stdout == io.Writer(os.Stdout) {
		merged = isSamePipe(os.Stdout, os.Stderr)
		signals.ReleasePipes()
	}
	signals.Drain()
	log.holding(signals.Terminating)
	if merged {
		log.flush()
		child.ReleaseStderr()
	}
}

// isSamePipe reports whether a and b are one pipe. It is false for a socket, such as that of systemd's journal.
func isSamePipe(a, b *os.File) bool {
	first, firstErr := a.Stat()
	second, secondErr := b.Stat()
	return firstErr == nil && secondErr == nil && first.Mode()&os.ModeNamedPipe != 0 && os.SameFile(first, second)
}
