package redlockprom

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// warnings write errors to the default logger, at most one a minute. Locks, caches and consumers do so themselves only as
// long as nobody else is told of their errors, and a metric alone would not say why something fails.
type warnings struct {
	about string

	mu   sync.Mutex
	next time.Time
}

// write tells of a failed operation.
func (w *warnings) write(operation string, err error) {
	if !errors.Is(err, context.Canceled) {
		w.say("failed in operation "+operation, err)
	}
}

// say tells what has happened, and why.
func (w *warnings) say(what string, err error) {
	w.mu.Lock()
	now := time.Now()
	early := now.Before(w.next)
	if !early {
		w.next = now.Add(time.Minute)
	}
	w.mu.Unlock()
	if early {
		return
	}
	// A server that does not know a command repeats its arguments, and those of AUTH and HELLO contain a password.
	why, _, _ := strings.Cut(err.Error(), ", with args beginning with")
	slog.Warn(w.about+" "+what, "err", why)
}
