package taskqueue

import (
	"context"
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// Errors of this package. Compare them with [errors.Is]. With an error that is not listed here, nothing was written: the
// server refused, could not be reached, or the context was canceled before anything was sent. It is reasonable to try again
// later.
var (
	// ErrUnknown means that a command was sent but its reply was lost. The server may have executed the command, or may
	// still do so. Methods that are not safe to repeat say so in their documentation.
	ErrUnknown = errors.New("taskqueue: no usable reply from Redis, so the command may or may not have been executed")
	// ErrSettled means that the entry is no longer pending: it was acknowledged, retried or dead-lettered. If the previous
	// call returned [ErrUnknown], that call probably settled the entry; otherwise another caller did.
	ErrSettled = errors.New("taskqueue: the task was already acknowledged, retried or dead-lettered")
	// ErrAttemptLost means that the entry was delivered again, so the outcome of this attempt does not count. Stop the work.
	// ErrAttemptLost is also the cause with which the handler's context is canceled.
	ErrAttemptLost = errors.New("taskqueue: the task may have been redelivered, so this attempt no longer counts")
	// ErrDeleted means that the entry was deleted from the stream while a consumer worked on it, so it could be
	// neither retried nor dead-lettered. It was acknowledged.
	ErrDeleted = errors.New("taskqueue: the task was deleted from the stream")
	// ErrCancelled means that the task was cancelled; see [Inspector.Cancel]. The outcome of the attempt does not count: the
	// error also matches [ErrAttemptLost]. ErrCancelled is also the cause with which the handler's context is canceled.
	ErrCancelled error = cancelledError{}
	// ErrStopping is the cause with which a handler's context is canceled when its Consumer stops and the grace period is
	// over.
	ErrStopping = errors.New("taskqueue: the consumer is shutting down, and its grace period is over")
	// ErrRunning means that Run was called a second time.
	ErrRunning = errors.New("taskqueue: Run can be called only once: create a new Consumer")
	// ErrStale means that a newer leader has acted on the queue, so the caller must stop leading; see [Maintainer].
	ErrStale = errors.New("taskqueue: rejected because a newer leader maintains the queue")
)

type cancelledError struct{}

func (cancelledError) Error() string { return "taskqueue: the task was canceled" }

func (cancelledError) Is(target error) bool { return target == ErrAttemptLost }

// A ConfigError means that an argument or a setting is invalid, so retrying does not help. Nothing was written. The error
// text lists every invalid value and the rule that it breaks. A ConfigError is always returned as a pointer.
//
// It is an alias of [redlock.ConfigError], which has the methods Error and Unwrap. Its field Package names the package that
// found the error, and its field Err joins one error for each invalid value.
type ConfigError = redlock.ConfigError

// configError joins errors into a *ConfigError. It returns nil if all of them are nil.
func configError(errs ...error) error { return layer.ConfigError("taskqueue", errs...) }

// errClientClosed ends the loops of a Consumer or a Maintainer, which could never work again.
var errClientClosed = fmt.Errorf("taskqueue: close the Redis client only after Run has returned: %w", redis.ErrClosed)

// isClientClosed reports whether err, the error of a command, shows that the application has closed client. The error alone does not:
// go-redis also closes the clients of servers that have left a Cluster.
func isClientClosed(ctx context.Context, client redis.UniversalClient, err error) bool {
	return errors.Is(err, redis.ErrClosed) && errors.Is(client.Ping(ctx).Err(), redis.ErrClosed)
}
