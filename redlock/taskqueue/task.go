package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
)

// A Task is one delivery of a task to a Handler.
type Task[T any] struct {
	// ID identifies the task across all retries and deliveries. Use it to make work idempotent.
	ID string
	// Payload is the published payload.
	Payload T
	// Kind is the kind that the publisher has set, or "" if it has set none; see [WithKind].
	Kind string
	// Key is the key that the publisher has set, or "" if it has set none; see [OneAtATime].
	Key string
	// Retries is how often the task failed and was retried.
	Retries int
	// Deliveries is how often the current try was delivered, including this time. It is above 1 if consumers died.
	Deliveries int
	// Published is when the task was published, by the server's clock and precise to the millisecond. If an earlier version
	// of this package published the task with a delay or a key, the time is by the publisher's clock and precise to the
	// second.
	Published time.Time
	// Headers are the task's headers, nil if there are none.
	Headers map[string]string
	// Attempt identifies this delivery. The server accepts the outcome only if this is still the latest attempt.
	Attempt Attempt
}

// A Handler works on a task. It returns nil when the task is done. If it returns an error or panics, the task is retried
// after a backoff; [Skip], [RetryAfter] and [Later] change that.
//
// A Handler does not see tasks that its Consumer cannot decode. They may come from a newer version, so they are first passed
// on to other consumers, and then retried. Their backoff starts at the value from [WithBackoff] and quadruples with each
// retry. When the retries are used up, the task becomes a dead letter with the reason decode.
//
// The Handler's context is canceled with the cause [ErrAttemptLost] when the attempt is lost, with [ErrStopping] when the
// Consumer stops and the grace period is over, or when the task's timeout expires. Handlers run concurrently. If this
// process stalls for longer than the visibility timeout, a second Handler may get the same task while the first one still
// runs; only one outcome counts.
type Handler[T any] func(ctx context.Context, task Task[T]) error

// Skip returns an error by which a Handler says that a retry is useless: the task becomes a dead letter at once.
func Skip(err error) error { return &skipError{err} }

type skipError struct{ err error }

func (e *skipError) Error() string { return errorText(e.err, "skipped") }
func (e *skipError) Unwrap() error { return e.err }

// RetryAfter returns an error by which a Handler sets the delay before the next try. It counts as a retry; [Later] does not.
func RetryAfter(d time.Duration, err error) error { return &retryAfterError{max(d, 0), err} }

type retryAfterError struct {
	after time.Duration
	err   error
}

func (e *retryAfterError) Error() string { return errorText(e.err, "the handler requested a retry") }
func (e *retryAfterError) Unwrap() error { return e.err }

// Later returns an error by which a Handler says that the task cannot run yet: for example, another worker holds a resource,
// or a service's rate limit is reached. The task is delivered again after d. This is not a failure, so it counts neither as
// a retry nor as a delivery.
func Later(d time.Duration) error { return &laterError{max(d, 0)} }

type laterError struct{ after time.Duration }

func (e *laterError) Error() string {
	return fmt.Sprintf("the handler postponed the task by %v", e.after)
}

func errorText(err error, otherwise string) string {
	if err == nil {
		return otherwise
	}
	return err.Error()
}

// A PanicError reports that a Handler panicked, or returned an error whose methods panic. It is always a pointer.
type PanicError struct {
	// Value is the value of the panic, or nil if the Handler called runtime.Goexit.
	Value any
	// Stack is the stack trace of the panic.
	Stack []byte
}

// Error returns the panic's value, without the stack.
func (e *PanicError) Error() string {
	if e.Value == nil {
		return "the handler called runtime.Goexit"
	}
	return fmt.Sprintf("the handler panicked: %v", e.Value)
}

// A decodeError means that this Consumer cannot decode an entry as a task.
type decodeError struct{ err error }

func (e *decodeError) Error() string { return "the task cannot be decoded: " + e.err.Error() }
func (e *decodeError) Unwrap() error { return e.err }

// errNoPayload means that an entry has no payload field, so no version of a consumer can decode it.
var errNoPayload = errors.New("the entry has no payload")

// Reasons for which a task becomes a dead letter. The scripts add "max_retries" and "max_deliveries".
const (
	reasonSkip   = "skip"
	reasonDecode = "decode"
)

// maxErrorBytes is how much of an error's text a dead letter keeps.
const maxErrorBytes = 1024

// failure returns what happens to a task whose handler returned err. random, in [0, 1), adds jitter to the backoff.
func (c config) failure(n names, j *job, err error, random float64) Failure {
	f := Failure{
		RetryStream: n.tasks, DeadStream: n.dead, Delayed: n.delayed,
		MaxRetries: c.maxRetries, Err: strings.ToValidUTF8(truncate(err.Error()), "?"),
	}
	if most, ok := j.values[fieldMaxRetries].(string); ok {
		f.MaxRetries = count(most)
	}
	f.Delay = c.backoff.delay(j.retries(), random)
	if later, ok := errors.AsType[*retryAfterError](err); ok {
		f.Delay = min(later.after, MaxTime)
	}
	if _, ok := errors.AsType[*skipError](err); ok {
		f.Reason = reasonSkip
	}
	if _, ok := errors.AsType[*decodeError](err); ok {
		// Consumers that can decode the task might not be deployed yet. To give them time, the backoff quadruples with each
		// retry.
		f.Delay = c.backoff.delay(2*j.retries(), (1+random)/2)
		if j.retries() >= f.MaxRetries || errors.Is(err, errNoPayload) {
			f.Reason = reasonDecode
		}
	}
	return f
}

func truncate(text string) string { return text[:min(len(text), maxErrorBytes)] }

// decode decodes the task of an entry.
func decode[T any](codec Codec[T], j *job) (task Task[T], err error) {
	payload, ok := j.values[fieldPayload].(string)
	if !ok {
		return task, &decodeError{errNoPayload}
	}
	var value T
	usercode.Func{Name: userCodec.Name, Later: j.logLater}.Run(func() (err error) {
		value, err = codec.Unmarshal([]byte(payload))
		return err
	}, func(result error) { err = result })
	if fault := usercode.FaultOf(err); fault != nil {
		err = fmt.Errorf("the codec panicked: %v", fault.Value)
	}
	if err != nil {
		return task, &decodeError{err}
	}
	return Task[T]{
		ID: j.taskID(), Payload: value, Kind: j.field(fieldKind), Key: j.field(fieldKey), Retries: j.retries(), Deliveries: j.deliveries(),
		Published: j.published(), Headers: j.headers(), Attempt: j.attempt,
	}, nil
}
