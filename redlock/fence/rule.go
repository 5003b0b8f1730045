package fence

import (
	"errors"
	"fmt"
	"strings"
)

// ErrStale means that the resource has admitted a newer token: you no longer hold the lock. Stop, and discard what you
// have computed. Trying again with the same token never helps. The error is a [*StaleError] with the details.
var ErrStale = errors.New("fence: stale token")

// A StaleError is an [ErrStale] with details. It is always a pointer.
type StaleError struct {
	// Resource is the resource that rejected the token.
	Resource string
	// Token is the rejected token.
	Token uint64
	// Newest is the largest token that the resource had admitted.
	Newest uint64
}

// Error names the resource and both tokens.
func (e *StaleError) Error() string {
	return fmt.Sprintf("%v: %q has seen token %d, newer than %d: the lock has passed to another holder",
		ErrStale, e.Resource, e.Newest, e.Token)
}

// Is makes errors.Is(err, ErrStale) true.
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// Check is the rule that every guard applies: token is admitted if it is at least newest, the largest token that the
// resource has admitted so far (0 if none), and then becomes the newest. Check returns nil, a [*StaleError] or an
// [ErrBadToken].
//
// If you write your own guard, check the token and store it as the newest in one atomic step. For a write, the write
// must be in the same step.
func Check(resource string, token, newest uint64) error {
	if err := validateToken(token); err != nil {
		return err
	}
	if token < newest {
		return &StaleError{Resource: strings.Clone(resource), Token: token, Newest: newest}
	}
	return nil
}
