package taskqueue

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// WithKind sets the kind of tasks: a name that distinguishes the tasks of a queue if they have different payloads. A
// Producer writes the kind to its tasks, and a Maintainer to the tasks that its schedules add. In a Consumer, the handler
// passed to [NewConsumer] gets the tasks of this kind; [HandleKind] adds handlers for other kinds. "" means tasks without a
// kind.
//
// If a Consumer uses WithKind or HandleKind and has no handler for a task's kind, it passes the task on to the other
// consumers of the group. If no consumer handles a task, the task is delivered again after a backoff that grows up to ten
// minutes. Passing a task on counts neither towards its retries nor towards its maximum of deliveries. Tasks without a kind
// go to the handler for "" if there is one, and otherwise to the handler passed to NewConsumer.
//
// Default: a Producer writes no kind, and a Consumer passes every task to its handler. Consumers of earlier versions ignore
// kinds, so update all consumers before the first producer sets a kind.
func WithKind(name string) CodecOption {
	name = strings.Clone(name)
	return option(func(c *config) { c.kind = &name })
}

// HandleKind adds a handler for tasks of another kind; see [WithKind]. Its payloads are JSON, unless there is a [WithCodec]
// for U. Default: the Consumer has only the handler passed to NewConsumer.
func HandleKind[U any](kind string, handler Handler[U]) ConsumerOption {
	kind = strings.Clone(kind)
	return option(func(c *config) {
		c.handlers = append(c.handlers, kindHandler{kind, func(c config, queue string) (handleFunc, error) {
			return decodingHandler(c, queue, handler)
		}})
	})
}

// A kindHandler is a handler that was added with HandleKind. bind creates its handleFunc once all options are known.
type kindHandler struct {
	kind string
	bind func(c config, queue string) (handleFunc, error)
}

// A handleFunc runs the handler for the task of an entry.
type handleFunc func(ctx context.Context, j *job) error

// A dispatcher gives each task to the handler for its kind.
type dispatcher struct {
	// main is the handler that was passed to NewConsumer.
	main handleFunc
	// kinds holds all handlers by kind. It is nil if main gets every task.
	kinds map[string]handleFunc
}

// newDispatcher returns a dispatcher for the configured handlers. The error lists all invalid settings.
func newDispatcher[T any](c config, queue string, main Handler[T]) (*dispatcher, error) {
	handle, err := decodingHandler(c, queue, main)
	d, errs := &dispatcher{main: handle}, []error{err}
	if c.kind != nil || len(c.handlers) > 0 {
		d.kinds = map[string]handleFunc{c.taskKind(): handle}
		errs = append(errs, checkKind(c.taskKind()))
	}
	for _, h := range c.handlers {
		handle, err := h.bind(c, queue)
		if err != nil {
			err = fmt.Errorf("kind %.64q: %w", h.kind, err)
		}
		if _, twice := d.kinds[h.kind]; twice {
			err = errors.Join(err, fmt.Errorf("there are two handlers for kind %.64q: WithKind sets the kind of the first one", h.kind))
		}
		d.kinds[h.kind] = handle
		errs = append(errs, checkKind(h.kind), err)
	}
	return d, errors.Join(append(errs, c.codecs.validate())...)
}

// taskKind returns the kind that was set with WithKind, or "" if none was set.
func (c config) taskKind() string {
	if c.kind == nil {
		return ""
	}
	return *c.kind
}

// kindFields returns the name and value of an entry's kind field, or nil if kind is "".
func kindFields(kind string) []any {
	if kind == "" {
		return nil
	}
	return []any{fieldKind, kind}
}

func checkKind(kind string) error {
	if kind == "" {
		return nil
	}
	return checkKey("kind", kind)
}

// A kindError means that this Consumer has no handler for the kind of a task.
type kindError struct{ kind string }

func (e *kindError) Error() string { return fmt.Sprintf("there is no handler for kind %q", e.kind) }

func (d *dispatcher) handle(ctx context.Context, j *job) error {
	kind := j.field(fieldKind)
	switch handle, ok := d.kinds[kind]; {
	case ok:
		return handle(ctx, j)
	case d.kinds == nil, kind == "":
		return d.main(ctx, j)
	}
	return &kindError{kind}
}

// decodingHandler returns a handleFunc that decodes a job's payload and calls handler with the task.
func decodingHandler[T any](c config, queue string, handler Handler[T]) (handleFunc, error) {
	codec := codecOf[T](c.codecs)
	if handler == nil {
		return nil, errors.New("the handler is nil")
	}
	_, isJSON := codec.(layer.JSON[T])
	var schemaMismatch notice.Notice
	return func(ctx context.Context, j *job) error {
		task, err := decode(codec, j)
		if err != nil {
			return err
		}
		if isJSON && isSchemaMismatch(&task.Payload, j.field(fieldPayload)) {
			schemaMismatch.Warn(fmt.Sprintf("taskqueue: tasks of queue %s have none of the fields of %T, so the handler gets an empty payload: "+
				"if the queue has several kinds of tasks, tell them apart with WithKind", queue, task.Payload), "task", j.taskID())
		}
		return handler(ctx, task)
	}, nil
}
