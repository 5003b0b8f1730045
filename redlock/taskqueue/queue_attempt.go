package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// An Attempt identifies one delivery of an entry to one consumer. It is unique, since each delivery raises the entry's
// delivery count. The server accepts an outcome only for the latest Attempt.
type Attempt struct {
	// Stream, Group and Consumer identify the consumer that received the entry.
	Stream, Group, Consumer string
	// ID is the entry's ID.
	ID string
	// Deliveries is how often the entry was delivered, including this time.
	Deliveries int64
}

func (a Attempt) validate() error {
	var deliveries error
	if a.Deliveries < 1 {
		deliveries = fmt.Errorf("delivery count %d is not positive", a.Deliveries)
	}
	return errors.Join(checkMember(a.Stream, a.Group, a.Consumer), checkID(a.ID), deliveries)
}

// A member identifies one consumer of a group on a stream.
type member struct{ stream, group, consumer string }

func (a Attempt) member() member { return member{a.Stream, a.Group, a.Consumer} }

// clone returns a member whose attempts may outlive the arguments of a call.
func (m member) clone() member {
	return member{strings.Clone(m.stream), strings.Clone(m.group), strings.Clone(m.consumer)}
}

func (m member) attempt(id string, deliveries int64) Attempt {
	return Attempt{Stream: m.stream, Group: m.group, Consumer: m.consumer, ID: id, Deliveries: deliveries}
}

// call returns a script call on the member's stream whose arguments are the group, the consumer, and then args.
func (m member) call(s redisscript.Script, args ...any) redisscript.Call {
	return redisscript.Call{Script: s, Keys: []string{m.stream}, Args: append([]any{m.group, m.consumer}, args...)}
}

// Codes that scripts return for each entry of a call.
const (
	// codeLost means that the entry was delivered again since this attempt.
	codeLost = -1
	// codeSettled means that the entry is no longer pending.
	codeSettled = 0
	// codeDone means that the script did what the caller requested.
	codeDone = 1
	// codeDeleted means that the entry was deleted from the stream. Only fail.lua and extend.lua return it.
	codeDeleted = 4

	// codeCancelled means that the task was canceled during this attempt.
	codeCancelled = 5
)

// codeError converts a script's code for an attempt to an error, or to nil for codeDone.
func codeError(code int64, a Attempt) error {
	switch code {
	case codeDone:
		return nil
	case codeSettled:
		return fmt.Errorf("%w: entry %s of %q", ErrSettled, a.ID, a.Stream)
	case codeCancelled:
		return fmt.Errorf("%w: entry %s of %q", ErrCancelled, a.ID, a.Stream)
	case codeDeleted:
		return fmt.Errorf("%w: entry %s of %q", ErrDeleted, a.ID, a.Stream)
	}
	return fmt.Errorf("%w: entry %s of %q, delivery %d to %q", ErrAttemptLost, a.ID, a.Stream, a.Deliveries, a.Consumer)
}

// Finish acknowledges an entry if the attempt is still the latest, and deletes it if no other group reads the stream. The
// next task with the same [OneAtATime] key can run at once. Finish is safe to repeat: the second call returns [ErrSettled].
//
// Errors: [ErrSettled]; [ErrAttemptLost]; [ErrCancelled]; [ErrUnknown], after which Finish can be called again.
func (q *Queue) Finish(ctx context.Context, a Attempt) error {
	return q.confirmIfCancelled(ctx, a, q.runOne(ctx, script.Finish, a, "?")) // "?" makes the script read the entry's fields
}

// confirmIfCancelled returns err, the result of reporting an outcome. If err is ErrCancelled, it first confirms to the
// server that the work has stopped, which frees the task's ordering key. If the confirmation fails, the key is freed after
// the visibility timeout.
func (q *Queue) confirmIfCancelled(ctx context.Context, a Attempt, err error) error {
	if errors.Is(err, ErrCancelled) {
		_ = q.runOne(ctx, script.Confirm, a)
	}
	return err
}

// Extend restarts the visibility timeout of an entry if the attempt is still the latest. Errors are those of [Queue.Finish],
// and [ErrDeleted]. Before Redis 7, only [Queue.Fail] detects a deleted entry.
//
// After [ErrCancelled], stop the work, keep extending until the work has stopped, and then call Finish, Fail or Release.
// Until then the task keeps its [OneAtATime] key.
func (q *Queue) Extend(ctx context.Context, a Attempt) error { return q.runOne(ctx, script.Extend, a) }

// Release returns a task to the queue if the attempt is still the latest: the task becomes a new entry at the end of the
// stream, for the same group. This delivery does not count towards the maximum number of deliveries. Release is safe to
// repeat. Errors are those of [Queue.Finish].
func (q *Queue) Release(ctx context.Context, a Attempt) error {
	return q.confirmIfCancelled(ctx, a, q.runOne(ctx, script.Release, a, 0, 0)) // no delay; keep fieldPasses unchanged
}

// runOne runs a script for one attempt. more holds the script's arguments after the entry ID and the delivery count.
func (q *Queue) runOne(ctx context.Context, s redisscript.Script, a Attempt, more ...any) error {
	if err := configError(layer.CheckContext(ctx), a.validate()); err != nil {
		return err
	}
	c := a.member().call(s, append([]any{a.ID, a.Deliveries}, more...)...)
	raw, err := run(ctx, q.client, c)
	if err != nil {
		return groupError(err, a)
	}
	codes, err := parseCodes(c.Script.Name, raw, nil, 1)
	if err != nil {
		return err
	}
	return codeError(codes[0], a)
}

// groupError wraps err in [ErrAttemptLost] if err says that the group or the stream no longer exists.
func groupError(err error, a Attempt) error {
	if isNoGroup(err) {
		return fmt.Errorf("%w: %w", codeError(codeLost, a), err)
	}
	return err
}

// A Failure says what [Queue.Fail] does with a task.
type Failure struct {
	// RetryStream receives the task for its next try; it may be the task's own stream. DeadStream is the stream of dead
	// letters, and Delayed the sorted set of delayed tasks. On a Cluster or a Ring, all three must have the hash tag of the
	// task's stream.
	RetryStream, DeadStream, Delayed string
	// MaxRetries is how often the task may be retried in total, at least 0.
	MaxRetries int
	// Delay is how long the task waits before the next try. When the task is due, a [Consumer] or a [Maintainer] moves it
	// from the queue's set of delayed tasks to the queue's stream; neither moves tasks if Delayed is any other key than the
	// queue's own set.
	Delay time.Duration
	// Reason, if not empty, makes the task a dead letter now, without a retry.
	Reason string
	// Err is the text of the error, kept with the dead letter.
	Err string
}

// A FailResult says what [Queue.Fail] did with a task.
type FailResult uint8

// Results of [Queue.Fail].
const (
	// Retried means that the task is in the retry stream.
	Retried FailResult = iota + 1
	// Delayed means that the task waits until its delay is over.
	Delayed
	// DeadLettered means that the task is a dead letter.
	DeadLettered
)

// String returns the result in one word.
func (f FailResult) String() string {
	if int(f) < len(failResults) {
		return failResults[f]
	}
	return fmt.Sprintf("FailResult(%d)", uint8(f))
}

// failResults holds the names of the FailResult values. Clients of the gateway receive the same names in upper case.
var failResults = [...]string{"none", "retried", "delayed", "buried"}

// Fail ends a failed attempt if it is still the latest. In one step the task is retried, now or later, or becomes a dead
// letter after MaxRetries retries, and its old entry is acknowledged and deleted. The retried task is only for the same
// group; see [Queue.Consume]. Fail is safe to repeat: the second call returns [ErrSettled].
//
// Errors: those of [Queue.Finish]; [ErrDeleted].
func (q *Queue) Fail(ctx context.Context, a Attempt, f Failure) (FailResult, error) {
	if err := f.validate(ctx, a, q.sharded); err != nil {
		return 0, err
	}
	c := failCall(a, f)
	raw, err := run(ctx, q.client, c)
	if err != nil {
		return 0, groupError(err, a)
	}
	result, err := parseFailReply(raw, a)
	return result, q.confirmIfCancelled(ctx, a, err)
}

func (f Failure) validate(ctx context.Context, a Attempt, sharded bool) error {
	errs := []error{
		layer.CheckContext(ctx), a.validate(), checkKey("retry stream", f.RetryStream), checkKey("dead stream", f.DeadStream),
		checkKey("key of delayed tasks", f.Delayed), checkNotNegative("maximum number of retries", f.MaxRetries),
		checkDuration("delay", f.Delay, 0),
	}
	if sharded {
		errs = append(errs, redisscript.CheckSlot(a.Stream, f.RetryStream, f.DeadStream, f.Delayed))
	}
	return configError(errs...)
}

func failCall(a Attempt, f Failure) redisscript.Call {
	return redisscript.Call{
		Script: script.Fail,
		Keys:   []string{a.Stream, f.RetryStream, f.DeadStream, f.Delayed},
		Args:   []any{a.Group, a.Consumer, a.ID, a.Deliveries, f.MaxRetries, ceilMilliseconds(f.Delay), f.Reason, f.Err},
	}
}

// ceilMilliseconds returns d in milliseconds, rounded up so that a short delay does not become 0.
func ceilMilliseconds(d time.Duration) int64 {
	return int64((d + time.Millisecond - 1) / time.Millisecond)
}
