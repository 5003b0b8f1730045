package taskqueue

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	// DefaultPrefix is the default of WithPrefix.
	DefaultPrefix = "tq:"
	// DefaultGroup is the default of WithGroup.
	DefaultGroup = "workers"
	// DefaultConcurrency is the default of WithConcurrency.
	DefaultConcurrency = 10
	// DefaultPrefetch is the default of WithPrefetch.
	DefaultPrefetch = 256
	// DefaultVisibility is the default of WithVisibility.
	DefaultVisibility = 30 * time.Second
	// DefaultReclaim is the default of WithReclaim.
	DefaultReclaim = 5 * time.Second
	// DefaultRetries is the default of WithMaxRetries. With the default backoff, the last try is about 80 minutes after the
	// first, and hardly ever less than half an hour after it.
	DefaultRetries = 25
	// DefaultMaxDeliveries is the default of WithMaxDeliveries.
	DefaultMaxDeliveries = 5
	// DefaultBackoff and DefaultMaxBackoff are the defaults of WithBackoff.
	DefaultBackoff    = time.Second
	DefaultMaxBackoff = 10 * time.Minute
	// DefaultGracePeriod is the default of WithGrace. Kubernetes kills a process 30 seconds after SIGTERM, so 10 seconds
	// remain to release tasks.
	DefaultGracePeriod = 20 * time.Second

	// DefaultMaxRetries was the default of WithMaxRetries.
	//
	// Deprecated: the default is now DefaultRetries.
	DefaultMaxRetries = 5
	// DefaultGrace was the default of WithGrace.
	//
	// Deprecated: the default is now DefaultGracePeriod.
	DefaultGrace = 30 * time.Second

	// MaxQueueBytes is the maximum length of a queue's name.
	MaxQueueBytes = 256
	// MaxPrefixBytes is the maximum length of a prefix.
	MaxPrefixBytes = 32
	// MaxConcurrency is the maximum of WithConcurrency and WithPrefetch.
	MaxConcurrency = 10_000
	// MinVisibility is the minimum of WithVisibility.
	MinVisibility = 100 * time.Millisecond
	// MinReclaim is the minimum of WithReclaim.
	MinReclaim = 10 * time.Millisecond
)

// A ProducerOption configures a Producer. [NewProducer] validates all options at once.
type ProducerOption interface{ applyProducer(*config) }

// A ConsumerOption configures a Consumer. [NewConsumer] validates all options at once.
type ConsumerOption interface{ applyConsumer(*config) }

// A QueueOption configures any type that works on a queue.
type QueueOption interface {
	ProducerOption
	ConsumerOption
	MaintainerOption
	AdminOption
}

// A CodecOption configures any type that encodes or decodes tasks.
type CodecOption interface {
	ProducerOption
	ConsumerOption
	MaintainerOption
}

// config holds the values set by options.
type config struct {
	prefix string
	codecs *codecs
	// kind is the value from WithKind, or nil if the option was not used.
	kind *string

	// cronKinds maps the name of a schedule to its kind from WithCronKind.
	cronKinds map[string]string

	group string
	// name is the consumer's name.
	name string
	// hasName is true if name was set with WithName.
	hasName     bool
	concurrency int
	prefetch    int
	// limit is how many tasks the whole group may have at once, or 0 for no limit.
	limit      int
	visibility time.Duration
	reclaim    time.Duration
	// timeout is how long a handler may run, or 0 for no limit.
	timeout       time.Duration
	grace         time.Duration
	maxRetries    int
	maxDeliveries int
	backoff       backoff
	hooks         Hooks
	// handlers holds the handlers that were added with HandleKind.
	handlers []kindHandler

	maintainer maintainerConfig
}

// configOf applies opts to the default settings, and returns the result. apply is the method of the option interface O.
func configOf[O any](opts []O, apply func(O, *config)) config {
	cfg := newConfig()
	for _, opt := range opts {
		if any(opt) != nil {
			apply(opt, &cfg)
		}
	}
	return cfg
}

func newConfig() config {
	return config{
		prefix:        DefaultPrefix,
		codecs:        &codecs{used: make(map[int]bool)},
		cronKinds:     make(map[string]string),
		group:         DefaultGroup,
		concurrency:   DefaultConcurrency,
		prefetch:      DefaultPrefetch,
		visibility:    DefaultVisibility,
		reclaim:       DefaultReclaim,
		grace:         DefaultGracePeriod,
		maxRetries:    DefaultRetries,
		maxDeliveries: DefaultMaxDeliveries,
		backoff:       backoff{first: DefaultBackoff, max: DefaultMaxBackoff},
		maintainer:    maintainerConfig{tick: DefaultTick, housekeeping: DefaultHousekeeping, catchUp: DefaultCatchUp},
	}
}

// uniqueName returns a default consumer name: the host name, the process ID and a random suffix.
func uniqueName() string {
	host, err := os.Hostname()
	if err != nil {
		host = "host"
	}
	return fmt.Sprintf("%s-%d-%s", host, os.Getpid(), rand.Text()[:8])
}

// validate returns an error that lists every invalid setting of a consumer.
func (c config) validate(queue string) error {
	var errs []error
	rule := func(broken bool, format string, args ...any) {
		if broken {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	rule(c.concurrency < 1 || c.concurrency > MaxConcurrency, "concurrency %d is not in [1, %d]", c.concurrency, MaxConcurrency)
	rule(c.prefetch < 0 || c.prefetch > MaxConcurrency, "prefetch %d is not in [0, %d]", c.prefetch, MaxConcurrency)
	rule(c.maxDeliveries < 1, "maximum number of deliveries %d is not positive", c.maxDeliveries)
	rule(c.backoff.max < c.backoff.first, "maximum backoff %v is under the initial backoff %v", c.backoff.max, c.backoff.first)
	return errors.Join(append(errs,
		checkQueueName(queue), checkPrefix(c.prefix), checkKey("group", c.group), checkKey("name of the consumer", c.name),
		checkDuration("visibility timeout", c.visibility, MinVisibility), checkDuration("reclaim interval", c.reclaim, MinReclaim),
		checkDuration("task timeout", c.timeout, 0), checkDuration("grace period", c.grace, 0),
		checkDuration("backoff", c.backoff.first, 0), checkNotNegative("maximum number of retries", c.maxRetries),
		checkNotNegative("limit", c.limit))...)
}

// An option implements every option interface. The return type of each With function restricts where its option can be used.
type option func(*config)

func (o option) applyProducer(c *config)   { o(c) }
func (o option) applyConsumer(c *config)   { o(c) }
func (o option) applyMaintainer(c *config) { o(c) }
func (o option) applyAdmin(c *config)      { o(c) }

// WithPrefix sets the prefix of all keys of a queue: without braces, at most [MaxPrefixBytes]. All processes that use a
// queue need the same prefix. Default [DefaultPrefix].
//
// A queue Q uses tq:{Q}:tasks, a stream with the fields payload, timestamp (Unix seconds) and retry_count; tq:{Q}:dead, a
// stream of dead letters; tq:{Q}:delayed, a sorted set; tq:{Q}:fence, the newest leader's token; tq:{Q}:cron, a hash of last
// ticks; tq:{Q}:schedules, a hash that reveals changed schedules; tq:{Q}:turns, a sorted set, the index of tasks with the
// option [OneAtATime], [Unique] or [UniqueUntilStarted];
// tq:{Q}:permits:G, a sorted set for the consumers of a group G with a limit;
// tq:{Q}:paused; and tq:{Q}:dedupe:K for each key K, with a TTL. Consumers coordinate through tq:{Q}:mover,
// tq:{Q}:search:... and tq:{Q}:process:..., which expire. The prefix replaces tq:. The braces keep all of them in one
// Cluster slot. The server runs Redis 6.2 or later.
//
// Every script declares all keys that it touches, so a Cluster slot can move under load. The server refuses most scripts with
// TRYAGAIN until the move is complete. Consumers keep their tasks and try again; other calls return the error after half a
// second.
func WithPrefix(prefix string) QueueOption {
	prefix = strings.Clone(prefix)
	return option(func(c *config) { c.prefix = prefix })
}

// WithCodec sets how tasks of type T are encoded. If there are tasks of several types, the option can be given for each.
// Default [JSON].
func WithCodec[T any](codec Codec[T]) CodecOption {
	return option(func(c *config) {
		if codec != nil {
			c.codecs.set = append(c.codecs.set, codec)
		}
	})
}

// WithGroup sets the consumer group. The consumers of a group share the tasks; each group of a queue gets every task.
// Default [DefaultGroup].
//
// If a queue has two groups, each group gets every task once. Finished tasks are deleted at once with one group. With
// several, they are deleted within minutes after all groups have finished them and all earlier tasks, so a handler that hangs
// keeps them stored. A group that is created later sees what is left; see [Inspector.CreateGroup]. If a group was
// destroyed, its delayed retries and its requeued dead letters are for all groups. The destroyed group's other retries, and
// the tasks that it had released, run only in groups that were created after the task was first retried or released, and
// that have not skipped the entry yet. So destroy a group only when it has no tasks left.
func WithGroup(group string) ConsumerOption {
	group = strings.Clone(group)
	return option(func(c *config) { c.group = group })
}

// WithName sets the name of the consumer, which must be unique within its group. A process that restarts under the same name
// resumes its tasks at once. If two live processes have the same name, both may run the same tasks; they report the conflict
// to [Hooks.Error], or log it. Default: host name, process ID and a random suffix.
func WithName(name string) ConsumerOption {
	name = strings.Clone(name)
	return option(func(c *config) { c.name, c.hasName = name, true })
}

// WithConcurrency sets how many tasks a Consumer works on at a time, in [1, MaxConcurrency]. If tasks are large, the
// Consumer needs three to four times the size of its running tasks in memory. Default [DefaultConcurrency].
func WithConcurrency(n int) ConsumerOption {
	return option(func(c *config) { c.concurrency = n })
}

// WithLimit sets how many tasks all consumers of the group together work on at a time. A Consumer takes a task only while
// the group has fewer than n, and does not prefetch. When a consumer dies, its tasks count until other consumers take them
// over; see [WithVisibility].
//
// Each Consumer applies its own limit, so while the limits differ, as during a deployment, the highest one is effective.
// Consumers without a limit, and consumers of earlier versions, are not restricted. To limit one kind of task, give that
// kind its own queue. Default 0: no limit.
func WithLimit(n int) ConsumerOption {
	return option(func(c *config) { c.limit = n })
}

// WithPrefetch sets the maximum number of tasks that wait in this process, in addition to those being worked on. The
// Consumer fetches only as many as its workers finish within 10 ms, and as fit into 16 MiB. It estimates both from the previous
// tasks, because Redis cannot limit a read by size. So if large tasks follow small ones, one read can fetch this many large
// tasks, and one more for each worker: choose a number that fits into memory at the largest size. 0 turns prefetching off.
// Default [DefaultPrefetch].
func WithPrefetch(most int) ConsumerOption {
	return option(func(c *config) { c.prefetch = most })
}

// WithVisibility sets the visibility timeout: how long a consumer may be unresponsive before other consumers take over its
// tasks. While a task runs, the Consumer extends it every third of this time, however long the task takes. The minimum is
// [MinVisibility]. Default [DefaultVisibility]. All consumers of a group should use the same value. The timeout must be
// longer than the lease of any lock that a handler takes, or the next worker finds the lock still held. It should also be
// longer than three ReadTimeouts of the client, or a single lost reply may cause a task to run again.
func WithVisibility(d time.Duration) ConsumerOption {
	return option(func(c *config) { c.visibility = d })
}

// WithReclaim sets how often one of the consumers of a group searches for tasks of dead consumers. Each interval is
// between 0.9 and 1.1 of this value, or shorter if such tasks are about to reach their visibility timeout. If a search finds more
// tasks than there are free workers, it continues whenever a worker becomes free, before new tasks are fetched. The minimum is [MinReclaim]. Default [DefaultReclaim].
func WithReclaim(every time.Duration) ConsumerOption {
	return option(func(c *config) { c.reclaim = every })
}

// WithTaskTimeout sets how long a handler may run before its context is canceled. A handler that is still running two seconds
// later is logged with its task, and keeps its worker until it returns. Default 0: no limit.
func WithTaskTimeout(d time.Duration) ConsumerOption {
	return option(func(c *config) { c.timeout = d })
}

// WithGrace sets how long handlers may continue after the Consumer stops, before their contexts are canceled. Default
// [DefaultGracePeriod]. After that, Run returns within 10 seconds even if the server does not reply, provided that the
// handlers return.
func WithGrace(d time.Duration) ConsumerOption {
	return option(func(c *config) { c.grace = d })
}

// WithMaxRetries sets how often a failed task is retried before it becomes a dead letter. [MaxRetries] overrides it
// for a single task. Default [DefaultRetries].
func WithMaxRetries(n int) ConsumerOption {
	return option(func(c *config) { c.maxRetries = n })
}

// WithMaxDeliveries sets how often a task may be delivered to consumers that die or disappear while they have it, before it
// becomes a dead letter. Default [DefaultMaxDeliveries].
//
// A task that was in flight when processes died is treated as a suspect, a possible cause of the crashes, from its third
// delivery on. A Consumer has only one suspect at a time, so a task that kills its process does not raise the delivery counts of
// other suspects. It takes over the next suspect as soon as the previous one has an outcome. If a stopping consumer has released a
// suspect, and that task reaches a Consumer that has another, it is postponed by a second.
func WithMaxDeliveries(n int) ConsumerOption {
	return option(func(c *config) { c.maxDeliveries = n })
}

// WithBackoff sets the delay before a retry: random, between 0 and a limit that starts at first and doubles with each retry,
// up to most. If first is 0, the task is retried at once. Defaults: [DefaultBackoff] and [DefaultMaxBackoff].
func WithBackoff(first, most time.Duration) ConsumerOption {
	return option(func(c *config) { c.backoff = backoff{first: first, max: most} })
}

// WithHooks sets functions that a Consumer calls when something happens to a task. Default: none.
func WithHooks(hooks Hooks) ConsumerOption {
	return option(func(c *config) { c.hooks = hooks })
}
