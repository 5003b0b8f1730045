package stampede

import (
	"errors"
	"fmt"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// Compare these errors with [errors.Is].
var (
	// ErrNotFound means that the source has no such value. A [Loader] returns it, possibly wrapped. Callers also get it while
	// the cache remembers the absence; see [WithNegativeTTL].
	ErrNotFound = errors.New("stampede: not found")
	// ErrFenced means that the caller's claim (its right to load the key) was no longer valid: it had expired or was
	// released, or another caller had put, invalidated or claimed the key. Nothing was stored. Read again.
	ErrFenced = errors.New("stampede: value not stored because the key was changed, invalidated or taken over during the load")
	// ErrUnavailable means that too few lock nodes replied, or that the data server did not reply or refused a write.
	// [Cache.GetOrLoad] and [Cache.GetOrLoadMany] return it only under [RequireClaim] and [FailClosed].
	ErrUnavailable = errors.New("stampede: cache unavailable")
	// ErrClosed means that the Cache was closed.
	ErrClosed = errors.New("stampede: the Cache is closed")
)

// A LoadError means that a load failed, in this or another process. Every caller that waited for that load gets the
// LoadError. It is always a pointer.
type LoadError struct {
	// Key is the key that was loaded.
	Key string
	// Err is the loader's error. It never matches [ErrNotFound]. If Remote is true, Err has only the text of the original
	// error, so errors.Is does not find that error.
	Err error
	// Remote reports whether the error came through the data server: from a load in another process or, with [WithErrorTTL],
	// from an earlier load in any process.
	Remote bool
}

// Error names the key and the reason.
func (e *LoadError) Error() string {
	if _, cached := errors.AsType[cachedError](e.Err); cached && e.Remote {
		return fmt.Sprintf("stampede: loading %q failed recently (see WithErrorTTL): %v", e.Key, e.Err)
	}
	if e.Remote {
		return fmt.Sprintf("stampede: loading %q in another process: %v", e.Key, e.Err)
	}
	return fmt.Sprintf("stampede: loading %q: %v", e.Key, e.Err)
}

// Unwrap returns the loader's error.
func (e *LoadError) Unwrap() error { return e.Err }

// A cachedError is the text of a load's error that [WithErrorTTL] has kept.
type cachedError string

func (e cachedError) Error() string { return string(e) }

// A PanicError is a panic of a loader or a codec, or of a method of their error. It fails only the load in which it happened. It is
// always a pointer.
type PanicError struct {
	// Value is the argument of panic, or nil if the loader called runtime.Goexit.
	Value any
	// Stack is the stack trace of the panic.
	Stack []byte
}

// Error returns the panic's value, without the stack.
func (e *PanicError) Error() string {
	if e.Value == nil {
		return "the loader called runtime.Goexit"
	}
	return fmt.Sprintf("panic: %v", e.Value)
}

// A ConfigError names every argument or setting that breaks a rule: the application or its configuration has to change. It
// is always a pointer.
//
// It is an alias of [redlock.ConfigError], which has the methods Error and Unwrap. Its field Package names the package that
// found the error, and its field Err joins one error for each invalid value.
type ConfigError = redlock.ConfigError

// configError joins errs into a [*ConfigError], and returns nil if there are none.
func configError(errs ...error) error { return layer.ConfigError("stampede", errs...) }
