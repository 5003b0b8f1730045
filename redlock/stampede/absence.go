package stampede

import (
	"context"
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// This file keeps ErrNotFound, which is a statement about one key, from being applied to other keys.

// An absenceError is the [ErrNotFound] that a Cache returns. Its type tells it apart from a loader's own ErrNotFound.
type absenceError struct{ error }

func (e absenceError) Unwrap() error { return e.error }

// notFound returns the outcome for a key that the source does not have. stated is the loader's error, or nil if the load was
// not this flight's.
func notFound[V any](key string, stated error) outcome[V] {
	err := fmt.Errorf("%w: %q", ErrNotFound, key)
	if stated != nil {
		err = fmt.Errorf("%q: %w", key, stated)
	}
	return outcome[V]{err: absenceError{err}, absent: true}
}

// absence returns what to write for a loader's error that matches [ErrNotFound]. The absence is not remembered if the loader
// has only passed on the error of a Cache, because that error is about the key that the loader requested.
func absence(s settings, stated error) write {
	w := write{settings: settings{fresh: s.negative}, frame: format.Frame{Absent: true}}
	if _, passedOn := errors.AsType[absenceError](stated); passedOn {
		w.settings.fresh = 0
	}
	return w
}

// noAbsence returns an error that behaves like err, except that it does not match [ErrNotFound].
func noAbsence(err error) error {
	if errors.Is(err, ErrNotFound) {
		return noAbsenceError{err}
	}
	return err
}

// A noAbsenceError has no Unwrap method, through which errors.Is would reach ErrNotFound.
type noAbsenceError struct{ err error }

func (e noAbsenceError) Error() string      { return e.err.Error() }
func (e noAbsenceError) As(target any) bool { return errors.As(e.err, target) }

func (e noAbsenceError) Is(target error) bool {
	return target != ErrNotFound && errors.Is(e.err, target)
}

// endOf returns why a caller's context is done, or nil. The cause may be the ErrNotFound of another call, as in an errgroup.
func endOf(ctx context.Context) error { return noAbsence(layer.EndOf(ctx)) }
