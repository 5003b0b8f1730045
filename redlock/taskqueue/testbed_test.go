//go:build unix

package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A testbed is a queue on a server of its own, a second server that stores the ledger (the list of what the workers
// did), and worker processes, which are restarted when they die.
type testbed struct {
	t      *testing.T
	spec   workerSpec
	data   *redisserver.Server
	client *redis.Client // client connects to the queue's server
	ledger *redis.Client

	mu      sync.Mutex
	slots   []*slot
	ending  bool
	running sync.WaitGroup
	started int
}

// A slot holds one worker process at a time.
type slot struct {
	worker *process.Worker
}

// newTestbed starts a testbed. The options apply to the queue's server.
func newTestbed(t *testing.T, workers int, spec workerSpec, opts ...redisserver.Option) *testbed {
	t.Helper()
	ledger := quorumtest.RedisServer(t)
	p := &testbed{t: t, spec: spec, data: quorumtest.RedisServer(t, opts...)}
	p.client = client(t, &redis.Options{Addr: p.data.Addr()})
	p.ledger = client(t, &redis.Options{Addr: ledger.Addr()})
	p.spec.Data, p.spec.Ledger = p.data.Addr(), ledger.Addr()
	t.Cleanup(p.end)
	for range workers {
		sl := &slot{}
		p.slots = append(p.slots, sl)
		p.running.Go(func() { p.runSlot(sl) })
	}
	return p
}

// runSlot runs worker processes in a slot, one after the other.
func (p *testbed) runSlot(sl *slot) {
	for p.startWorker(sl) {
		p.recordDeath(sl.worker)
	}
}

// recordDeath adds the death of a worker to the ledger, unless the worker ended by itself.
func (p *testbed) recordDeath(w *process.Worker) {
	switch err := w.Err(); {
	case err == nil:
	case died(err):
		p.ledger.RPush(context.Background(), ledgerKey, fmt.Sprintf("%s - - 0 - %d", lineDeath, w.PID()))
	default:
		p.t.Errorf("a worker failed: %v", w.Failed(err))
	}
}

// died reports whether a worker was killed or crashed on a poison task, as opposed to exiting with an error.
func died(err error) bool {
	exit, exited := errors.AsType[*exec.ExitError](err)
	return exited && exit.ExitCode() != 1
}

// startWorker starts a worker process. It returns false if the testbed is ending.
func (p *testbed) startWorker(sl *slot) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ending {
		return false
	}
	p.started++
	spec := p.spec
	spec.Name = fmt.Sprint("worker-", p.started)
	worker, err := process.StartWorker(context.Background(), workerVariable, spec) // p.end stops the worker
	if err != nil {
		p.t.Error(err)
		return false
	}
	sl.worker = worker
	return true
}

// do kills, suspends or resumes the worker in a slot, if one is running.
func (p *testbed) do(sl *slot, act func(*process.Process) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sl.worker != nil {
		_ = act(sl.worker.Process) // returns an error if the process has ended
	}
}

// resign makes a leader resign.
func (p *testbed) resign(sl *slot) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	_, err := io.WriteString(sl.worker.In, "resign\n")
	testkit.Must(p.t, err)
}

// end stops all workers, including paused ones, and waits for them.
func (p *testbed) end() {
	p.mu.Lock()
	p.ending = true
	p.mu.Unlock()
	var ending sync.WaitGroup
	for _, sl := range p.slots {
		if sl.worker == nil {
			continue
		}
		ending.Go(func() {
			_ = sl.worker.Resume() // returns an error if it has ended
			if err := sl.worker.End(time.Minute); err != nil {
				p.t.Error(sl.worker.Failed(err))
			}
		})
	}
	ending.Wait()
	p.running.Wait()
}

// publish adds n tasks whose payloads start with text.
func (p *testbed) publish(n int, text string) {
	p.t.Helper()
	producer := producer(p.t, p.client, taskqueue.WithCodec(taskqueue.Raw[string]()))
	for n > 0 {
		batch := make([]string, min(n, taskqueue.MaxCount))
		for i := range batch {
			batch[i] = fmt.Sprint(text, " ", n-i)
		}
		_, err := producer.PublishMany(p.t.Context(), batch)
		testkit.Must(p.t, err)
		n -= len(batch)
	}
}

// idle reports whether no tasks are left. It returns false if the server does not answer.
func (p *testbed) idle() bool {
	if !p.spec.Naive {
		return idle(p.t, p.client)
	}
	groups, err := p.client.XInfoGroups(p.t.Context(), tasksKey).Result() // a killed naive loop leaves entries behind
	if err != nil || len(groups) != 1 || groups[0].Pending != 0 {
		return false
	}
	stream, err := p.client.XInfoStream(p.t.Context(), tasksKey).Result()
	return err == nil && groups[0].LastDeliveredID == stream.LastGeneratedID
}

// awaitIdle waits until no tasks are left. It ends the test if the ledger does not grow for a minute, or if the test has failed.
func (p *testbed) awaitIdle(what string) {
	p.t.Helper()
	look := time.NewTicker(5 * time.Millisecond)
	defer look.Stop()
	var last int64
	for changed := time.Now(); !p.idle(); {
		<-look.C
		if p.t.Failed() { // the server may be gone for good, while restarted workers keep adding to the ledger
			p.t.FailNow()
		}
		if now := p.ledger.LLen(p.t.Context(), ledgerKey).Val(); now != last {
			last, changed = now, time.Now()
		} else if time.Since(changed) > time.Minute {
			p.t.Fatalf("%s: no progress for a minute, %d entries left", what, p.client.XLen(p.t.Context(), tasksKey).Val())
		}
	}
}

// A record is a parsed line of the ledger.
type record struct {
	kind, entry, task string
	deliveries        int
	consumer          string
	pid               int
}

// records returns all lines of the ledger.
func (p *testbed) records() []record {
	p.t.Helper()
	lines, err := p.ledger.LRange(p.t.Context(), ledgerKey, 0, -1).Result()
	testkit.Must(p.t, err)
	all := make([]record, len(lines))
	for i, text := range lines {
		r := &all[i]
		if _, err := fmt.Sscan(text, &r.kind, &r.entry, &r.task, &r.deliveries, &r.consumer, &r.pid); err != nil {
			p.t.Fatalf("line %q: %v", text, err)
		}
	}
	return all
}

// totals are the results of a run, computed from the ledger and the dead letters.
type totals struct {
	tasks      int
	runs       int // handler calls
	takenOver  int // runs of entries that had started before in a process that was still alive
	deaths     int // killed or crashed workers
	refused    int // rejected outcomes of stale attempts
	accepted   int // accepted outcomes of stale attempts
	lost       int // tasks that were neither completed nor became dead letters
	outcomes   int // tasks with more than one outcome
	duplicates int // completed runs beyond the first one of each task
	dead       int
}

func (a totals) String() string {
	return fmt.Sprintf("%d tasks, %d runs: lost %d, two outcomes %d, stale outcomes accepted %d and refused %d, "+
		"runs to the end beyond the first %d, dead letters %d", a.tasks, a.runs, a.lost, a.outcomes, a.accepted, a.refused, a.duplicates, a.dead)
}

// totals computes the results for the given number of tasks.
func (p *testbed) totals(tasks int) totals {
	p.t.Helper()
	a := totals{tasks: tasks}
	ends, outcomes := make(map[string]int), make(map[string]int)
	newest, accepted := make(map[string]int), make(map[string]int) // number of deliveries by entry
	begun, dead := make(map[string]int), make(map[int]bool)        // process IDs by entry, and those of dead processes
	for _, r := range p.records() {
		switch r.kind {
		case lineStart:
			a.runs++
			newest[r.entry] = max(newest[r.entry], r.deliveries)
			if before, again := begun[r.entry]; again && !dead[before] {
				a.takenOver++
			}
			begun[r.entry] = r.pid
		case lineEnd:
			ends[r.task]++
		case lineDone:
			outcomes[r.task]++
			accepted[r.entry] = r.deliveries
		case lineFail:
			accepted[r.entry] = r.deliveries
		case lineStale:
			a.refused++
		case lineDeath:
			a.deaths++
			dead[r.pid] = true
		}
	}
	letters, err := p.client.XRange(p.t.Context(), deadKey, "-", "+").Result()
	testkit.Must(p.t, err)
	for _, m := range letters {
		task, _ := m.Values["task"].(string)
		a.dead++
		outcomes[task]++
		ends[task] = max(ends[task], 1)
	}
	for entry, delivery := range accepted {
		if delivery < newest[entry] {
			a.accepted++
		}
	}
	for _, n := range outcomes {
		if n > 1 {
			a.outcomes++
		}
	}
	for _, n := range ends {
		a.duplicates += n - 1
	}
	a.lost = tasks - len(ends)
	return a
}

// starts returns the records of all starts of a task.
func (p *testbed) starts(task string) (all []record) {
	p.t.Helper()
	for _, r := range p.records() {
		if r.kind == lineStart && r.task == task {
			all = append(all, r)
		}
	}
	return all
}

// awaitStart waits until a task has started the given number of times, and returns the latest start.
func (p *testbed) awaitStart(task string, times int) record {
	p.t.Helper()
	var all []record
	testkit.Eventually(p.t, "the task has started", func() bool {
		all = p.starts(task)
		return len(all) >= times
	})
	return all[len(all)-1]
}

// leader waits for a leader whose token is greater than the given one, and returns its slot and its token.
func (p *testbed) leader(than uint64) (sl *slot, token uint64) {
	p.t.Helper()
	var begun *record
	testkit.Eventually(p.t, "a new leader has started", func() bool {
		token = stats(p.t, p.client).Token
		begun = p.find(lineLead, token)
		return token > than && begun != nil
	})
	return p.slotOf(begun.pid), token
}

// find returns the record of the given kind for a term, or nil.
func (p *testbed) find(kind string, token uint64) *record {
	p.t.Helper()
	for _, r := range p.records() {
		if r.kind == kind && r.task == strconv.FormatUint(token, 10) {
			return &r
		}
	}
	return nil
}

// slotOf returns the slot of a process.
func (p *testbed) slotOf(pid int) *slot {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, sl := range p.slots {
		if sl.worker != nil && sl.worker.PID() == pid {
			return sl
		}
	}
	p.t.Fatalf("no worker has the process id %d", pid)
	return nil
}
