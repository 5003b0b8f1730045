package taskqueue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// A Producer publishes tasks to a queue.
//
// [NewProducer] makes one; its zero value is not usable. All methods may be called from several goroutines. There is
// nothing to close: the caller keeps the client.
type Producer[T any] struct {
	client redis.UniversalClient
	names  names
	codec  Codec[T]
	// kind holds the name and value of the entries' kind field, or nil if the tasks have no kind.
	kind []any
}

// NewProducer returns a Producer for a queue. It does no I/O. If settings are invalid, it returns a [*ConfigError]
// that lists all of them.
func NewProducer[T any](client redis.UniversalClient, queue string, opts ...ProducerOption) (*Producer[T], error) {
	cfg := configOf(opts, ProducerOption.applyProducer)
	codec := withWarnings(codecOf[T](cfg.codecs), "queue", strings.Clone(queue))
	err := configError(redisscript.CheckClient(client), checkQueueName(queue), checkPrefix(cfg.prefix), cfg.codecs.validate(), checkKind(cfg.taskKind()))
	if err != nil {
		return nil, err
	}
	return &Producer[T]{client: client, names: namesOf(cfg.prefix, queue), codec: codec, kind: kindFields(cfg.taskKind())}, nil
}

// A PublishOption configures one task. Publish validates all options at once.
type PublishOption func(*publishConfig)

type publishConfig struct {
	delay time.Duration
	// key and ttl are the arguments of Dedupe. hasDedupe is true if that option was used.
	key       string
	ttl       time.Duration
	hasDedupe bool
	// retries is the value from MaxRetries, or -1 to use the consumers' default.
	retries int
	headers map[string]string
	// orderKey is the key from OneAtATime, or nil.
	orderKey *string
	// unique is the key from Unique or UniqueUntilStarted, or nil. untilStarted is true for UniqueUntilStarted.
	unique       *string
	untilStarted bool
}

// Delay sets how long the task waits before it is delivered, by the server's clock. A [Consumer] moves it when it is due,
// about a second late at most. Tasks that are due at the same time keep the order of their publication. A negative d means no
// delay, so Delay(time.Until(t)) also works once t has passed. Default: no delay.
func Delay(d time.Duration) PublishOption {
	return func(p *publishConfig) { p.delay = max(d, 0) }
}

// Dedupe gives the task a deduplication key. For the duration ttl, a task with the same key is not added; publishing
// it returns the ID of the first one. With a key, Publish can safely be repeated after an [ErrUnknown].
//
// The key stays taken for the whole ttl, even if the task is done, dead-lettered or canceled earlier. So use Dedupe for an
// event that must be published once, such as one order, and [UniqueUntilStarted] or [Unique] for work that may be requested
// again. Default: no deduplication.
func Dedupe(key string, ttl time.Duration) PublishOption {
	key = strings.Clone(key)
	return func(p *publishConfig) { p.key, p.ttl, p.hasDedupe = key, ttl, true }
}

// Unique skips the task if another task with the same uniqueness key is delayed, waiting or running, also between retries.
// [Receipt.Already] then is true, and [Receipt.ID] identifies that task. The key is free again when the task is done, a dead
// letter or canceled. With several consumer groups, the key is free once the task has ended in every group that existed when
// the first group finished the task. A dead letter that is requeued takes its key again, even if another task has the key by
// then.
//
// A running task has the key too, so a change that its handler has missed causes no further run. For work that reads the
// current state, such as updating a search index, use [UniqueUntilStarted].
//
// Unique does not make it safe to repeat Publish after an [ErrUnknown], because the first task may be done by then; [Dedupe]
// does. The two options and [OneAtATime] can be combined, and their keys are independent of each other.
//
// Unique also works if a worker of an earlier version, or [Queue.Ack], ends the task. Neither frees the key, so the next
// Publish with the key has to search the queue, which takes time in proportion to its length. Default: no uniqueness key.
func Unique(key string) PublishOption {
	key = strings.Clone(key)
	return func(p *publishConfig) { p.unique, p.untilStarted = &key, false }
}

// UniqueUntilStarted skips the task if another task with the same uniqueness key is delayed or waiting, and has not started
// yet. [Receipt.Already] then is true, and [Receipt.ID] identifies that task. That task starts after this call, unless it is
// canceled. Use the option for work that reads the current state: publish after each change, and a change during a run
// causes another run.
//
// A task starts, and frees its key, when Redis first delivers it to a consumer of any group. With [WithPrefetch], that can
// be shortly before the handler is called. A retry, [Later], and a dead letter that is requeued neither take the key nor
// free it.
//
// Two tasks with the key can run at the same time, and the older one may finish last. Add [OneAtATime] to prevent that;
// any number of changes during a run then cause one more run. Several tasks with the key can wait in a group that lags behind
// another group; none of them is dropped.
//
// UniqueUntilStarted and [Unique] share their keys, and a task that has started never causes a skip if either task uses
// UniqueUntilStarted. If one call has both options, the last one applies. Like Unique, the option does not make it safe to
// repeat Publish after an [ErrUnknown]. Default: no uniqueness key.
func UniqueUntilStarted(key string) PublishOption {
	key = strings.Clone(key)
	return func(p *publishConfig) { p.unique, p.untilStarted = &key, true }
}

// OneAtATime lets the tasks that have the same key run one after another, in the order of their publication, while other
// tasks run in parallel. A task that is retried keeps its place, and so does one whose handler returns [Later]: the next
// task runs when this task is done, a dead letter or cancelled. A delayed task takes its place when it is due, and a dead
// letter that is requeued goes to the end.
//
// When a task ends, its successor joins the end of the queue. So under a backlog, a key runs only one task in the time that the
// consumers need for the whole backlog. Give ordered work a queue of its own if other tasks can pile up.
//
// Each consumer group gets its own copy of the task, and reads and skips the copies of the other groups. So the cost of a
// task grows with the square of the number of groups: use keys with at most about five groups.
//
// Versions without OneAtATime run such tasks in any order. Update all processes with a [Consumer], a [Maintainer] or an
// [Inspector] of the queue before any producer sets a key. Default: tasks run in any order.
//
// Tasks with a key are stored for each group that exists; a group that is created later gets none of them. Tasks that are
// published before any group exists are for all groups, and each one runs when all groups have finished its predecessor; a
// group that is created later gets the remaining ones, in order. That ends when a task with the key is published while groups
// exist: from then on, each group proceeds at its own pace, and the remaining tasks go to the groups that exist when the
// first group reaches them.
//
// After a plain XACK or [Queue.Ack], the next task with the key waits for a Consumer or a Maintainer to notice: about a
// second, and another second for every hundred keys that wait.
//
// A task with a key costs the server about five times as much as a plain task, mostly in Lua. With twenty keys and empty
// handlers, a full queue drains at a fifth to a quarter of the rate without keys (BenchmarkKeys).
//
// The extra cost matters only with very short handlers: with handlers of a millisecond or more, a queue with many keys
// drains almost as fast as one without keys. With few keys and a distant server it drains more slowly, because each key
// waits for a round trip between its tasks.
//
// With G groups, a handler call for a task with a key takes about G + 3 commands, and each copy of the task lists the other
// groups (TestProveOneAtATime_CostGrowsLinearlyWithGroups).
//
// Without the permission +xinfo, every operation on a task with a key fails with an error that names XINFO. In a
// Maintainer, that failure also blocks other delayed tasks. If a queue has tasks with an ordering or uniqueness key, all its
// clients need access to the key tq:{Q}:turns; otherwise none does.
func OneAtATime(key string) PublishOption {
	key = strings.Clone(key)
	return func(p *publishConfig) { p.orderKey = &key }
}

// MaxRetries sets how often this task is retried. Default: the [WithMaxRetries] of the consumer that runs the task.
func MaxRetries(n int) PublishOption {
	return func(p *publishConfig) { p.retries = n }
}

// Header adds a header that the Handler can read. The option can be given several times. Default: no headers.
func Header(name, value string) PublishOption {
	name, value = strings.Clone(name), strings.Clone(value)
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
	// Already means that this task was not added, because an earlier task has the same deduplication or uniqueness
	// key. ID then identifies the earlier task.
	Already bool
}

// Publish adds a task.
//
// It never retries implicitly. After an [ErrUnknown] the task may have been added, and calling Publish again may add a
// duplicate, unless the task has a deduplication key; see [Dedupe].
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
	if o.delay <= 0 && !o.hasDedupe && o.orderKey == nil && o.unique == nil {
		id, err := addEntry(ctx, p.client, p.names.tasks, fields...)
		return Receipt{ID: id}, err
	}
	for {
		raw, err := run(ctx, p.client, p.call(o, fields))
		if err != nil {
			return Receipt{}, err
		}
		reply, _ := raw.([]any)
		if len(reply) < 2 || reply[0] != any(int64(codeStaleHolds)) {
			return parseReceipt(raw)
		}
		// With UniqueUntilStarted, only the script can tell whether a task that was found is a reason to skip.
		if task, err := relocate(ctx, p.client, p.names.tasks, reply[1:]); err != nil || task != "" && !o.untilStarted {
			return Receipt{ID: task, Already: task != ""}, err
		}
	}
}

// codeStaleHolds is the reply code of publish.lua if the index entries for the uniqueness key are outdated. relocate must
// then find out whether the key is free.
const codeStaleHolds = 2

// call returns the call of publish.lua. It declares only the keys that it needs: while a Cluster slot moves, the server
// refuses a call with several keys unless all of those keys exist.
func (p *Producer[T]) call(o publishConfig, fields []any) redisscript.Call {
	c := redisscript.Call{Script: script.Publish, Keys: []string{p.names.tasks}}
	var ttl int64
	if o.hasDedupe {
		ttl, c.Keys = o.ttl.Milliseconds(), append(c.Keys, p.names.dedupe+o.key)
	}
	if o.delay > 0 {
		c.Keys = append(c.Keys, p.names.delayed)
	}
	c.Args = append([]any{ceilMilliseconds(o.delay), ttl, idPrefix("d")}, fields...)
	if o.unique != nil || o.orderKey != nil && o.delay <= 0 {
		return withIndex(c)
	}
	return c
}

// idPrefix returns the prefix of a task ID, with 60 random bits. The script appends timestamps; see publish.lua.
func idPrefix(letter string) string { return letter + "-" + rand.Text()[:12] }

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

// PublishMany adds up to [MaxCount] tasks with the same options, all or none, and returns their IDs in order. Their total
// size is limited to [MaxBatchBytes]. The tasks cannot have the options [Delay], [Dedupe], [Unique] or
// [UniqueUntilStarted]. After an [ErrUnknown] all of them may have been added.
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
	args, size := append([]any{len(shared), idPrefix("t")}, shared...), len(tasks)*sizeOfArgs(shared)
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
	c := redisscript.Call{Script: script.PublishMany, Keys: []string{p.names.tasks}, Args: args}
	if o.orderKey != nil {
		c = withIndex(c)
	}
	raw, err := run(ctx, p.client, c)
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
	if o.delay > 0 || o.hasDedupe {
		errs = append(errs, errors.New("tasks of PublishMany cannot be delayed or have a deduplication key"))
	}
	if o.unique != nil {
		errs = append(errs, errors.New("tasks of PublishMany cannot be Unique or UniqueUntilStarted: all of them would have the same key"))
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
	if o.hasDedupe {
		errs = append(errs, checkKey("deduplication key", o.key), checkDuration("deduplication TTL", o.ttl, time.Millisecond))
	}
	if o.orderKey != nil {
		errs = append(errs, checkKey("ordering key", *o.orderKey))
	}
	if o.unique != nil {
		errs = append(errs, checkKey("uniqueness key", *o.unique))
	}
	if o.retries != -1 {
		errs = append(errs, checkNotNegative("maximum number of retries", o.retries))
	}
	if len(o.headers) > MaxHeaders {
		errs = append(errs, fmt.Errorf("%d headers are over the limit of %d", len(o.headers), MaxHeaders))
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
	if o.orderKey != nil {
		fields = append(fields, fieldKey, *o.orderKey)
	}
	if o.unique != nil {
		fields = append(fields, fieldUnique, *o.unique)
	}
	if o.untilStarted {
		fields = append(fields, fieldUniqueUntil, "started")
	}
	for _, name := range slices.Sorted(maps.Keys(o.headers)) {
		fields = append(fields, headerPrefix+name, o.headers[name])
	}
	return fields
}

// A CodecError means that the codec could not encode a task. Nothing was written. It is always a pointer.
type CodecError struct {
	// Err is the codec's error.
	Err error
}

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
