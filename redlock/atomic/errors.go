package atomic

import (
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// Errors are named after what the caller should do. Compare them with [errors.Is]. With any other error nothing was
// written: the server refused, could not be reached, or the context ended before anything was sent. It is reasonable
// to try again later.
var (
	// ErrLimit means that the limit is reached: do without, or wait. [*LimitError] has the details.
	ErrLimit = errors.New("atomic: limit reached")
	// ErrShort means that there is less in stock than the order asks for; nothing was written. Ask for less, or try
	// again when there is more. [*ShortError] has the details.
	ErrShort = errors.New("atomic: insufficient stock")
	// ErrConflict means that the order ID was used before with another quantity, so it belongs to a different order;
	// nothing was written. Use a new ID. [*ConflictError] has the details.
	ErrConflict = errors.New("atomic: order ID was already used with another quantity")
	// ErrCorrupt means that a key holds a value that no recipe has written; nothing was written. Trying again does not
	// help until the key is repaired or deleted. [*CorruptError] has the details.
	ErrCorrupt = errors.New("atomic: unusable stored value")
	// ErrUnknown means that the call was sent but its reply was lost. It may have been carried out, or may still be.
	// [Recipes] describes the effect of repeating each call.
	ErrUnknown = errors.New("atomic: no usable reply from Redis, so the operation may or may not have been executed")
)

// A LimitError is an [ErrLimit] with its details. It is always a pointer.
type LimitError struct {
	// Key is the counter, or the key of the rate limit.
	Key string
	// Limit is the maximum or limit passed to the call.
	Limit int64
	// Count is the unchanged value of the counter, or the number of hits in the window, including this one.
	Count int64
	// RetryAfter is how long the current window lasts, rounded up: a hit after that falls into a later window. It is 0
	// for a counter.
	RetryAfter time.Duration
}

// Error returns the key, the count and the limit.
func (e *LimitError) Error() string {
	if e.RetryAfter > 0 {
		return fmt.Sprintf("%v: hit %d of %q is over the limit of %d; retry in %v", ErrLimit, e.Count, e.Key, e.Limit, e.RetryAfter)
	}
	return fmt.Sprintf("%v: counter %q is at %d, and may not go over %d", ErrLimit, e.Key, e.Count, e.Limit)
}

// Is makes errors.Is(err, ErrLimit) true.
func (e *LimitError) Is(target error) bool { return target == ErrLimit }

// A ShortError is an [ErrShort] with its details. It is always a pointer.
type ShortError struct {
	// Stock is the key of the stock.
	Stock string
	// Quantity is the quantity of the order, Left what is in stock.
	Quantity, Left int64
	// Missing means that the stock key does not exist: it was never set, has expired or was evicted. A sold-out stock
	// exists, with the value 0.
	Missing bool
}

// Error returns the stock key, what is left, and the quantity of the order.
func (e *ShortError) Error() string {
	if e.Missing {
		return fmt.Sprintf("%v: key %q does not exist, requested %d", ErrShort, e.Stock, e.Quantity)
	}
	return fmt.Sprintf("%v: %d left in %q, requested %d", ErrShort, e.Left, e.Stock, e.Quantity)
}

// Is makes errors.Is(err, ErrShort) true.
func (e *ShortError) Is(target error) bool { return target == ErrShort }

// A ConflictError is an [ErrConflict] with its details. It is always a pointer.
type ConflictError struct {
	// ID is the order ID.
	ID string
	// Reserved is the quantity reserved under this ID, Quantity the one requested now.
	Reserved, Quantity int64
}

// Error returns the order ID and both quantities.
func (e *ConflictError) Error() string {
	return fmt.Sprintf("%v: order %q has %d reserved, requested %d", ErrConflict, e.ID, e.Reserved, e.Quantity)
}

// Is makes errors.Is(err, ErrConflict) true.
func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// A CorruptError is an [ErrCorrupt] with its details. It is always a pointer.
type CorruptError struct {
	// Key is the key that holds the value.
	Key string
	// Type is the type of the key, such as "list", if that is the problem.
	Type string
	// Value is the beginning of the value, at most 64 bytes, if that is the problem.
	Value string
	// Want describes what the key should hold.
	Want string
}

// Error returns the key, what it holds, and what it should hold.
func (e *CorruptError) Error() string {
	if e.Type != "" {
		return fmt.Sprintf("%v: key %q is of type %s, want %s", ErrCorrupt, e.Key, e.Type, e.Want)
	}
	return fmt.Sprintf("%v: key %q holds %q, want %s", ErrCorrupt, e.Key, e.Value, e.Want)
}

// Is makes errors.Is(err, ErrCorrupt) true.
func (e *CorruptError) Is(target error) bool { return target == ErrCorrupt }

// A ConfigError means that a value breaks a rule: the program or its settings have to change. Nothing was written. Its
// text lists every such value and rule. It is always a pointer. To [errors.As] it is also a [*redlock.ConfigError], which
// the other packages return.
type ConfigError struct {
	// Err joins one error for each invalid value.
	Err error
}

// Error returns the broken rules, on one line.
func (e *ConfigError) Error() string { return e.general().Error() }

// Unwrap returns the broken rules, joined.
func (e *ConfigError) Unwrap() error { return e.Err }

// As makes errors.As find a [*redlock.ConfigError].
func (e *ConfigError) As(target any) bool {
	general, is := target.(**redlock.ConfigError)
	if is {
		*general = e.general()
	}
	return is
}

func (e *ConfigError) general() *redlock.ConfigError {
	return &redlock.ConfigError{Package: "atomic", Err: e.Err}
}
