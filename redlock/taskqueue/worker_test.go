package taskqueue_test

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// workerVariable is the environment variable that makes this test program run as a worker.
const workerVariable = "REDLOCK_TASKQUEUE_WORKER"

// A workerSpec configures a worker process.
type workerSpec struct {
	Data        string        `json:"data"`   // address of the queue's server
	Ledger      string        `json:"ledger"` // address of the server with the ledger
	Name        string        `json:"name"`
	Visibility  time.Duration `json:"visibility"`
	Reclaim     time.Duration `json:"reclaim"`
	Concurrency int           `json:"concurrency"`
	Work        time.Duration `json:"work"` // maximum duration of a task
	Most        int           `json:"most"` // maximum of deliveries, 0 for the default
	Naive       bool          `json:"naive"`
	Locks       []string      `json:"locks"` // addresses of the lock nodes; if set, the worker maintains the queue
	Cron        time.Duration `json:"cron"`  // interval of a schedule, 0 for none
}

// Kinds of lines in the ledger. Each line also has the entry ID, the task ID and the number of the delivery.
const (
	lineStart = "start" // a handler has started
	lineEnd   = "end"   // a handler is about to return nil
	lineDone  = "done"  // the server has accepted the success
	lineFail  = "fail"  // the server has accepted the failure
	lineStale = "stale" // the server has rejected an outcome or a leader
	lineLead  = "lead"  // a term has started; the task ID is its token
	lineDeath = "death" // a worker was killed or has killed itself; written by the testbed
)

// ledgerKey is the key of the ledger, a list of lines.
const ledgerKey = "ledger"

// A worker is the state of one worker process. Some payloads have special effects: "poison" kills the process, "flaky"
// fails at the first try, and "stuck" blocks during the first delivery.
type worker struct {
	workerSpec
	data, ledger *redis.Client

	mu    sync.Mutex
	lines []any
}

// runWorker runs a worker if this program was started as one, until its standard input ends. Each line of input makes a
// leader resign.
func runWorker(stdin io.Reader) (ran bool, err error) {
	text, asked := os.LookupEnv(workerVariable)
	if !asked {
		return false, nil
	}
	w := &worker{}
	if err := json.Unmarshal([]byte(text), &w.workerSpec); err != nil {
		return true, err
	}
	w.data = redis.NewClient(&redis.Options{Addr: w.Data})
	w.ledger = redis.NewClient(&redis.Options{Addr: w.Ledger})
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	resign := make(chan struct{})
	go func() {
		defer stop()
		for lines := bufio.NewScanner(stdin); lines.Scan(); {
			resign <- struct{}{}
		}
	}()
	var writer sync.WaitGroup
	ended := make(chan struct{})
	writer.Go(func() { w.write(ended) })
	switch {
	case len(w.Locks) > 0:
		err = w.maintain(ctx, resign)
	case w.Naive:
		w.naive(ctx)
	default:
		err = w.consume(ctx)
	}
	close(ended)
	writer.Wait()
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	return true, err
}

// consume runs a Consumer, as a real program would.
func (w *worker) consume(ctx context.Context) error {
	c, err := taskqueue.NewConsumer(w.data, queue, func(ctx context.Context, task taskqueue.Task[string]) error {
		return w.handle(ctx, task.Attempt, task.ID, task.Payload, task.Retries)
	}, taskqueue.WithCodec(taskqueue.Raw[string]()), taskqueue.WithVisibility(w.Visibility), taskqueue.WithReclaim(w.Reclaim),
		taskqueue.WithConcurrency(w.Concurrency), taskqueue.WithMaxDeliveries(cmp.Or(w.Most, taskqueue.DefaultMaxDeliveries)),
		taskqueue.WithBackoff(time.Millisecond, 50*time.Millisecond),
		taskqueue.WithHooks(taskqueue.Hooks{
			Done:    func(e taskqueue.DoneEvent) { w.note(lineDone, e.Attempt, e.Task) },
			Failed:  func(e taskqueue.FailedEvent) { w.note(lineFail, e.Attempt, e.Task) },
			Refused: func(e taskqueue.RefusedEvent) { w.note(lineStale, e.Attempt, e.Task) },
		}))
	if err != nil {
		return err
	}
	return c.Run(ctx)
}

// lockTTL is the TTL of the leader's lease in worker processes.
const lockTTL = 500 * time.Millisecond

// maintain maintains the queue while this process is the leader. If the process loses the leader's lease, it deliberately
// keeps writing with its old fencing token, like a leader that has not noticed the loss, until the server rejects the token.
func (w *worker) maintain(ctx context.Context, resign <-chan struct{}) error {
	urls := make([]string, len(w.Locks))
	for i, addr := range w.Locks {
		urls[i] = "redis://" + addr
	}
	locker, err := redlock.Open(ctx, urls, redlock.WithTTL(lockTTL))
	if err != nil {
		return err
	}
	defer func() { _ = locker.Close() }()
	e, err := leader.New(locker, queue, leader.WithBackoff(lockTTL/2, lockTTL))
	if err != nil {
		return err
	}
	opts := []taskqueue.MaintainerOption{taskqueue.WithTick(taskqueue.MinTick), taskqueue.WithHousekeeping(taskqueue.MinTick)}
	if w.Cron > 0 {
		opts = append(opts, reportSchedule(w.Cron))
	}
	m, err := taskqueue.NewMaintainer(w.data, queue, e, opts...)
	if err != nil {
		return err
	}
	go func() {
		for range resign {
			_ = e.Resign(ctx) // fails if this process does not lead any more
		}
	}()
	return e.Run(ctx, func(ctx context.Context, term leader.Term) error {
		as := taskqueue.Attempt{ID: "leader", Consumer: w.Name}
		w.note(lineLead, as, fmt.Sprint(term.Token))
		err := m.Lead(ctx, term)
		if errors.Is(context.Cause(ctx), redlock.ErrLost) {
			late, cancel := context.WithTimeout(context.Background(), 10*lockTTL)
			defer cancel()
			err = m.Lead(late, term)
		}
		if errors.Is(err, taskqueue.ErrStale) {
			w.note(lineStale, as, fmt.Sprint(term.Token))
		}
		return nil
	})
}

// handle is the worker's task handler. It writes the task's "start" and "end" lines directly to the ledger instead of
// queuing them.
func (w *worker) handle(ctx context.Context, a taskqueue.Attempt, task, payload string, retries int) error {
	w.ledger.RPush(context.Background(), ledgerKey, ledgerLine(lineStart, a, task))
	if strings.HasPrefix(payload, "poison") {
		os.Exit(3) //nolint:revive // a poison task crashes its process
	}
	if payload == `"stuck"` && a.Deliveries == 1 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	if w.Work > 0 {
		select {
		case <-time.After(rand.N(w.Work)):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if strings.HasPrefix(payload, "flaky") && retries == 0 {
		return errors.New("flaky")
	}
	return w.ledger.RPush(context.Background(), ledgerKey, ledgerLine(lineEnd, a, task)).Err()
}

func ledgerLine(kind string, a taskqueue.Attempt, task string) string {
	return fmt.Sprintf("%s %s %s %d %s %d", kind, a.ID, task, a.Deliveries, a.Consumer, os.Getpid())
}

// note queues a line for the ledger.
func (w *worker) note(kind string, a taskqueue.Attempt, task string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, ledgerLine(kind, a, task))
}

// write writes queued lines to the ledger until ended is closed.
func (w *worker) write(ended <-chan struct{}) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for more := true; more; {
		select {
		case <-tick.C:
		case <-ended:
			more = false
		}
		w.mu.Lock()
		lines := w.lines
		w.lines = nil
		w.mu.Unlock()
		if len(lines) > 0 {
			w.ledger.RPush(context.Background(), ledgerKey, lines...)
		}
	}
}

// naive is the loop that many programs use: it claims entries that have been pending for too long, acknowledges by ID
// alone, and after a failure first adds the task again and then acknowledges it.
func (w *worker) naive(ctx context.Context) {
	group := taskqueue.DefaultGroup
	w.data.XGroupCreateMkStream(ctx, tasksKey, group, "0")
	var loops sync.WaitGroup
	for n := range w.Concurrency {
		name := fmt.Sprintf("%s-%d", w.Name, n)
		loops.Go(func() {
			for ctx.Err() == nil {
				claimed, _, _ := w.data.XAutoClaim(ctx, &redis.XAutoClaimArgs{
					Stream: tasksKey, Group: group, Consumer: name, MinIdle: w.Visibility, Start: "0", Count: 1,
				}).Result()
				if len(claimed) == 0 {
					streams, _ := w.data.XReadGroup(ctx, &redis.XReadGroupArgs{
						Group: group, Consumer: name, Streams: []string{tasksKey, ">"}, Count: 1, Block: 20 * time.Millisecond,
					}).Result()
					if len(streams) > 0 {
						claimed = streams[0].Messages
					}
				}
				for _, m := range claimed {
					w.naiveTask(ctx, group, name, m)
				}
			}
		})
	}
	loops.Wait()
}

func (w *worker) naiveTask(ctx context.Context, group, name string, m redis.XMessage) {
	a := taskqueue.Attempt{ID: m.ID, Consumer: name, Deliveries: 1}
	pending := w.data.XPendingExt(ctx, &redis.XPendingExtArgs{Stream: tasksKey, Group: group, Start: m.ID, End: m.ID, Count: 1}).Val()
	if len(pending) > 0 {
		a.Deliveries = pending[0].RetryCount
	}
	task, _ := m.Values["task"].(string)
	if task == "" {
		task = m.ID
	}
	payload, _ := m.Values["payload"].(string)
	retries := 0
	if m.Values["retry_count"] != "0" {
		retries = 1
	}
	err := w.handle(context.Background(), a, task, payload, retries)
	if err != nil {
		w.data.XAdd(ctx, &redis.XAddArgs{Stream: tasksKey, Values: []any{"payload", payload, "retry_count", 1, "task", task}})
	}
	if n := w.data.XAck(ctx, tasksKey, group, m.ID).Val(); n == 1 && err == nil {
		w.note(lineDone, a, task)
	}
	w.data.XDel(ctx, tasksKey, m.ID)
}
