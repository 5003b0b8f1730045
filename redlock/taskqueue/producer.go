package taskqueue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A Producer publishes tasks to a queue.
//
// [NewProducer] makes one; its zero value is not usable. All methods may be called from several goroutines. There is
// nothing to close: the caller keeps the client.
type Producer[T any] struct {
	client redis.UniversalClient
	names  names
	codec  Codec[T]
	kind   []any // the field with the kind, if there is one
}

// NewProducer returns a Producer for a queue. It does no I/O. If settings are invalid, it returns a [*ConfigError]
// that lists all of them.
func NewProducer[T any](client redis.UniversalClient, queue string, opts ...ProducerOption) (*Producer[T], error) {
	cfg := configOf(opts, ProducerOption.applyProducer)
	codec := codecOf[T](cfg.codecs)
	err := configError(redisscript.CheckClient(client), checkQueueName(queue), checkPrefix(cfg.prefix), cfg.codecs.validate(), checkKind(cfg.taskKind()))
	if err != nil {
		return nil, err
	}
	return &Producer[T]{client: client, names: namesOf(cfg.prefix, queue), codec: codec, kind: kindFields(cfg.taskKind())}, nil
}

// A PublishOption configures one task. Publish validates all options at once.
type PublishOption func(*publishConfig)

type publishConfig struct {
	delay   time.Duration
	key     string
	ttl     time.Duration
	keyed   bool
	retries int // -1 for the consumers' default
	headers map[string]string
	turns   *string // the key of OneAtATime
}

// Delay sets how long the task waits before it is delivered, by the server's clock. A [Consumer] moves it when it is due,
// about a second late at most.
func Delay(d time.Duration) PublishOption {
	return func(p *publishConfig) { p.delay = d }
}

// Dedupe gives the task a deduplication key. For the duration ttl, a task with the same key is not added; publishing
// it returns the ID of the first one. With a key, Publish can safely be repeated after an [ErrUnknown].
func Dedupe(key string, ttl time.Duration) PublishOption {
	return func(p *publishConfig) { p.key, p.ttl, p.keyed = key, ttl, true }
}

// OneAtATime lets the tasks that have the same key run one after another, in the order of their publication, while others run
// in parallel. A task that is retried keeps its place, and so does one whose handler returns [Later]: the next one runs when
// it is done, a dead letter or cancelled. A delayed task takes its place when it is due, and a dead letter that is requeued
// goes to the end.
//
// Update all programs with a [Consumer], a [Maintainer] or an [Inspector] of the queue before the first one that sets a key:
// earlier versions run such tasks in any order.
func OneAtATime(key string) PublishOption {
	return func(p *publishConfig) { p.turns = &key }
}

// MaxRetries sets how often this task is retried. It overrides the consumers' [WithMaxRetries].
func MaxRetries(n int) PublishOption {
	return func(p *publishConfig) { p.retries = n }
}

// Header adds a header that the Handler can read. The option can be given several times.
func Header(name, value string) PublishOption {
	return func(p *publishConfig) {
		if p.headers == nil {
			p.headers = make(map[string]string)
		}
		p.headers[name] = value
	}
}

// MaxHeaders is the maximum number of headers of a task.
const MaxHeaders = 64

// A Receipt is the result of publishing a task.
type Receipt struct {
	// ID identifies the task; its Handler sees it as [Task.ID].
	ID string
	// Already means that this task was not added, because an earlier one had the same deduplication key. ID is that of
	// the earlier one.
	Already bool
}

// Publish adds a task.
//
// It never retries implicitly. After an [ErrUnknown] the task may have been added, and a repeat may add a second one,
// unless the task has a deduplication key; see [Dedupe].
//
// Errors: [ErrUnknown]; [*ConfigError]; [*CodecError] if the codec cannot encode the task.
func (p *Producer[T]) Publish(ctx context.Context, task T, opts ...PublishOption) (Receipt, error) {
	o, err := p.options(ctx, opts)
	if err != nil {
		return Receipt{}, err
	}
	payload, err := p.encode(task)
	if err != nil {
		return Receipt{}, err
	}
	fields := slices.Concat(newFields(payload, 0), p.kind, o.fields())
	if err := configError(checkBatch(sizeOfArgs(fields))); err != nil {
		return Receipt{}, err
	}
	if o.delay <= 0 && !o.keyed && o.turns == nil {
		id, err := addEntry(ctx, p.client, p.names.tasks, fields...)
		return Receipt{ID: id}, err
	}
	raw, err := run(ctx, p.client, p.call(o, fields))
	if err != nil {
		return Receipt{}, err
	}
	return parseReceipt(raw)
}

func (p *Producer[T]) call(o publishConfig, fields []any) redisscript.Call {
	var ttl int64
	if o.keyed {
		ttl = o.ttl.Milliseconds()
	}
	args := append([]any{ceilMilliseconds(o.delay), ttl, "d-" + rand.Text()}, fields...)
	return redisscript.Call{Script: publishScript, Keys: []string{p.names.tasks, p.names.delayed, p.names.dedupe + o.key}, Args: args}
}

func parseReceipt(raw any) (Receipt, error) {
	list, _ := raw.([]any)
	if len(list) == 2 {
		added, isNumber := list[0].(int64)
		id, isText := list[1].(string)
		if isNumber && isText && (added == 0 || added == 1) {
			return Receipt{ID: id, Already: added == 0}, nil
		}
	}
	return Receipt{}, replyError("publish", raw)
}

// PublishMany adds up to [MaxCount] tasks with the same options, all or none, and returns their IDs in order. Together they
// have at most [MaxBatchBytes]. They cannot be delayed or have a deduplication key. After an [ErrUnknown] all of them may have been
// added.
func (p *Producer[T]) PublishMany(ctx context.Context, tasks []T, opts ...PublishOption) ([]string, error) {
	if len(tasks) == 0 {
		return nil, nil
	}
	o, err := p.options(ctx, opts)
	if err == nil {
		err = o.validateMany(len(tasks))
	}
	if err != nil {
		return nil, err
	}
	shared := slices.Concat(newFields("", 0)[2:], p.kind, o.fields()) // all fields but the payload
	args, size := append([]any{len(shared), "t-" + rand.Text()}, shared...), len(tasks)*sizeOfArgs(shared)
	for _, task := range tasks {
		payload, err := p.encode(task)
		if err != nil {
			return nil, err
		}
		if size += len(payload); size > MaxBatchBytes {
			return nil, configError(checkBatch(size))
		}
		args = append(args, payload)
	}
	raw, err := run(ctx, p.client, redisscript.Call{Script: publishManyScript, Keys: []string{p.names.tasks}, Args: args})
	if err != nil {
		return nil, err
	}
	ids, ok := listOf[string](raw)
	if !ok || len(ids) != len(tasks) {
		return nil, replyError("publish_many", raw)
	}
	return ids, nil
}

func sizeOfArgs(fields []any) (bytes int) {
	for _, field := range fields {
		text, _ := field.(string)
		bytes += len(text)
	}
	return bytes
}

func (o publishConfig) validateMany(tasks int) error {
	errs := []error{checkCount("number of tasks", int64(tasks))}
	if o.delay > 0 || o.keyed {
		errs = append(errs, errors.New("tasks of PublishMany cannot be delayed or have a deduplication key"))
	}
	return configError(errs...)
}

func (p *Producer[T]) options(ctx context.Context, opts []PublishOption) (publishConfig, error) {
	o := publishConfig{retries: -1}
	for _, opt := range opts {
		if opt != nil {
			opt(&o)
		}
	}
	return o, configError(layer.CheckContext(ctx), o.validate())
}

func (o publishConfig) validate() error {
	errs := []error{checkDuration("delay", o.delay, 0)}
	if o.keyed {
		errs = append(errs, checkKey("key", o.key), checkDuration("time of the key", o.ttl, time.Millisecond))
	}
	if o.turns != nil {
		errs = append(errs, checkKey("key", *o.turns))
	}
	if o.retries != -1 {
		errs = append(errs, checkNotNegative("maximum of retries", o.retries))
	}
	if len(o.headers) > MaxHeaders {
		errs = append(errs, fmt.Errorf("%d headers are over %d", len(o.headers), MaxHeaders))
	}
	for name, value := range o.headers {
		errs = append(errs, checkKey("header", name), checkPayload(value))
	}
	return errors.Join(errs...)
}

// fields returns the entry fields that the options add.
func (o publishConfig) fields() []any {
	var fields []any
	if o.retries >= 0 {
		fields = append(fields, fieldMaxRetries, strconv.Itoa(o.retries))
	}
	if o.turns != nil {
		fields = append(fields, fieldKey, *o.turns)
	}
	for _, name := range slices.Sorted(maps.Keys(o.headers)) {
		fields = append(fields, headerPrefix+name, o.headers[name])
	}
	return fields
}

// A CodecError means that the codec could not encode a task. Nothing was written. It is always a pointer.
type CodecError struct{ Err error }

// Error returns the codec's error text.
func (e *CodecError) Error() string {
	return fmt.Sprintf("taskqueue: the task cannot be encoded: %v", e.Err)
}

// Unwrap returns the codec's error.
func (e *CodecError) Unwrap() error { return e.Err }

func (p *Producer[T]) encode(task T) (string, error) {
	data, err := p.codec.Marshal(task)
	if err != nil {
		return "", &CodecError{err}
	}
	return string(data), configError(checkPayload(string(data)))
}
