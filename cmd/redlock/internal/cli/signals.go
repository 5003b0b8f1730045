package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// SameEvent is how long after a termination signal further signals count as the same request. One event often arrives as two signals:
// timeout signals its child and then its process group, and when a terminal closes, both the shell and the kernel send SIGHUP.
const SameEvent = time.Second

// UntilSignal returns a context that is canceled when one of the signals arrives. Ignored signals stay ignored. The returned function
// restores the default handling of the signals: at once, or after [SameEvent] if one has arrived.
func UntilSignal(ctx context.Context, signals ...os.Signal) (context.Context, context.CancelFunc) {
	signals = NotIgnored(signals)
	arrived := make(chan os.Signal, 1)
	signal.Notify(arrived, signals...)
	ctx, stop := signal.NotifyContext(ctx, signals...)
	return ctx, func() {
		stop()
		if len(arrived) == 0 {
			signal.Stop(arrived)
			return
		}
		time.AfterFunc(SameEvent, func() { signal.Stop(arrived) })
	}
}

// SurviveHangup keeps the process running after SIGHUP (the terminal was closed) and SIGPIPE (the reader of the output
// exited). Commands that modify servers call it, so that a change is not left half done. The signals are caught rather than
// ignored, because child processes would inherit ignored signals.
func SurviveHangup() {
	caught := make(chan os.Signal, 1)
	for _, sig := range NotIgnored([]os.Signal{syscall.SIGHUP, syscall.SIGPIPE}) {
		signal.Notify(caught, sig)
	}
}

// NotIgnored filters out the signals that were ignored when the process started. Those must stay ignored: nohup ignores
// SIGHUP so that a process outlives its terminal, and a script ignores SIGINT for its background jobs.
func NotIgnored(signals []os.Signal) []os.Signal {
	return slices.DeleteFunc(slices.Clone(signals), signal.Ignored)
}

// StartError returns err, the error from starting nodes. If ctx was canceled, it returns an "interrupted" error instead.
func StartError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return errors.New("interrupted before the nodes had started")
	}
	return err
}
