package quorum

import (
	"context"
	"errors"
	"fmt"
)

var (
	// ErrClosed means that the engine was closed before or during the call. Its text says "redlock" because package redlock
	// returns this error to users who never see package quorum.
	ErrClosed = errors.New("redlock: closed")
	// ErrSuspended means that no request was sent to the node, because it has failed to reply several times in a row.
	ErrSuspended = errors.New("skipped after repeated failures")
	// ErrUnsent means that the operation was certainly not sent to the node, so nothing has to be undone there. It is
	// wrapped in the Err of an [Answer].
	ErrUnsent = errors.New("not sent")
	// ErrBusy means that this process is overloaded or short of CPU time: it did not send the operation in time (the error
	// then also matches [ErrUnsent]), or did not read the reply in time. ErrBusy says nothing about the node's health.
	ErrBusy = errors.New("this process is too busy")
)

// A NodeError is the failure of a request to one node, which either did not reply or replied with an error. It is always
// a pointer.
type NodeError struct {
	// Node is the node's name.
	Node string
	// Code is the server's error code, such as NOAUTH or LOADING, and empty if the error does not come from the
	// server.
	Code string
	// Permanent means that retries are useless until an operator changes something: a password, an access right, a
	// setting or a key.
	Permanent bool
	// Err is the underlying error. Advice, if not empty, tells the operator what to do; the text of Err already ends with
	// the advice in brackets.
	Err    error
	Advice string
}

// Error names the node and the failure. It never contains a password.
func (e *NodeError) Error() string { return fmt.Sprintf("node %s: %v", e.Node, e.Err) }

// Unwrap returns the failure.
func (e *NodeError) Unwrap() error { return e.Err }

// nodeError returns err as a [*NodeError], wrapping it with the node's name if it is not one already.
func nodeError(name string, err error) *NodeError {
	if known, ok := errors.AsType[*NodeError](err); ok {
		return known
	}
	return &NodeError{Node: name, Err: err}
}

// ContextError returns ctx.Err() of a context that is done. If the context has a different cause, the result wraps both.
func ContextError(ctx context.Context) error {
	if cause := context.Cause(ctx); !errors.Is(ctx.Err(), cause) {
		return fmt.Errorf("%w: %w", ctx.Err(), cause)
	}
	return ctx.Err()
}
