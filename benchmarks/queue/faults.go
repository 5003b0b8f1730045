package queue

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// Losses are the parts of an acknowledgement that can be lost: the request, so that the server never receives it, or
// the reply.
var Losses = []string{"request", "reply"}

// lostTries is how many acknowledgements in a row are lost, because client libraries retry a command up to three times.
const lostTries = 4

// A LostRun is the result for one task whose acknowledgement is lost.
type LostRun struct {
	Subject string  `json:"subject"`
	Lost    string  `json:"lost"`    // one of Losses
	Settled bool    `json:"settled"` // the server knows the outcome
	Seconds float64 `json:"seconds"` // time from the first run of the task until the outcome was known, or until the limit
	Runs    int     `json:"runs"`    // runs of its handler until then
}

// A MalformedRun is the result for tasks with a malformed entry in the middle, and one worker.
type MalformedRun struct {
	Subject string  `json:"subject"`
	Tasks   int     `json:"tasks"`
	Done    int     `json:"done"`
	Seconds float64 `json:"seconds"` // time until all tasks were done, at most the limit
}

// recovering returns the queues that handle failures.
func (s *Suite) recovering() []Recovering {
	var some []Recovering
	for _, subject := range s.Subjects {
		if r, ok := subject.(Recovering); ok {
			some = append(some, r)
		}
	}
	return some
}

// Losses measures how long it takes until the outcome of a task is known after its acknowledgement was lost, and
// how often the task runs.
func (s *Suite) Losses(ctx context.Context) ([]LostRun, error) {
	return eachAtOnce(ctx, s, Losses, "%s of an acknowledgement lost", s.recovering(), 1, (*fixture).loss)
}

func (f *fixture) loss(ctx context.Context, loss string, subject Recovering) (run LostRun, err error) {
	site := f.site(1)
	proxy, err := faultproxy.Start(site.Data, 1)
	if err != nil {
		return run, err
	}
	f.started.Add(proxy.Close)
	site.Data = proxy.Addr()
	worker, err := subject.OpenQueue(ctx, site)
	if err != nil {
		return run, err
	}
	f.started.Add(worker.Close)
	t := newRunCounter(2, 0)
	f.consume(ctx, worker, t)
	// After the first task the server has all scripts, so the acknowledgement of the second one is a single command.
	if err := errors.Join(f.publishAndWait(ctx, t, 0), f.awaitSettled(ctx, waitLimit)); err != nil {
		return run, err
	}
	defer lose(proxy, loss, subject.Acknowledges)()
	if err := f.publishAndWait(ctx, t, 1); err != nil {
		return run, err
	}
	began := time.Now()
	err = f.awaitSettled(ctx, f.Plan.Lost)
	if failed(err) {
		return run, err
	}
	run = LostRun{Subject: subject.Name(), Lost: loss, Settled: err == nil, Seconds: time.Since(began).Seconds(), Runs: int(t.runs[1].Load())}
	f.Tell("%s, %s of an acknowledgement lost: outcome %v after %.2f s, %d %s", run.Subject, loss, run.Settled, run.Seconds,
		run.Runs, measure.Plural("run", run.Runs))
	return run, nil
}

// failed reports whether a wait has failed. A timeout is a result and not an error here.
func failed(err error) bool { return err != nil && !errors.Is(err, measure.ErrTooLong) }

// lose loses the next matching commands, or their replies, until stop is called.
func lose(proxy *faultproxy.Proxy, loss string, match faultproxy.Match) (stop func()) {
	if loss == "reply" {
		proxy.DropReply(lostTries, match, faultproxy.ThenReset)
		return proxy.Heal
	}
	held := make([]*faultproxy.HeldCommand, lostTries)
	for i := range held {
		held[i] = proxy.HoldCommand(1, match, 0)
	}
	over := make(chan struct{})
	var work sync.WaitGroup
	work.Go(func() {
		for _, command := range held {
			select {
			case <-command.Caught():
				proxy.Reset() // the held command is lost with its connection
			case <-over:
				return
			}
		}
	})
	return func() {
		close(over)
		work.Wait()
		proxy.Heal()
	}
}

// Malformed measures how many tasks are done although there is a malformed entry among them.
func (s *Suite) Malformed(ctx context.Context) ([]MalformedRun, error) {
	return each(ctx, s, []int{s.Plan.Malformed.Tasks}, "a malformed entry among %d tasks", s.recovering(), 1, (*fixture).malformed)
}

func (f *fixture) malformed(ctx context.Context, tasks int, subject Recovering) (run MalformedRun, err error) {
	data := redis.NewClient(&redis.Options{Addr: f.Data.Addrs()[0]})
	f.started.Add(data.Close)
	for task := range tasks {
		if task == tasks/2 {
			if err := subject.PublishMalformed(ctx, data); err != nil {
				return run, err
			}
		}
		if err := f.publish(ctx, task); err != nil {
			return run, err
		}
	}
	t, began := newRunCounter(tasks, 0), time.Now()
	f.consume(ctx, f.client, t)
	if err := measure.Until(ctx, f.Plan.Malformed.Limit, t.complete); failed(err) {
		return run, err
	}
	run = MalformedRun{Subject: subject.Name(), Tasks: tasks, Done: int(t.distinct.Load()), Seconds: time.Since(began).Seconds()}
	f.Tell("%s, a malformed entry among %d tasks: %d done within %.2f s", run.Subject, run.Tasks, run.Done, run.Seconds)
	return run, nil
}

// A RecoveryRun contains the measurements of one subject with a killed process.
type RecoveryRun struct {
	Subject string          `json:"subject"`
	Rounds  []RecoveryRound `json:"rounds"`
}

// A RecoveryRound is the result of one round.
type RecoveryRound struct {
	Tasks   int     `json:"tasks"`
	Begun   int     `json:"begun"`   // tasks that the killed process had started; it had only fetched the rest
	Again   int     `json:"again"`   // tasks that another process had done by the end
	Seconds float64 `json:"seconds"` // time from the kill until all tasks were done, at most the limit
}

// settleLimit is how long to wait until a process has started all its tasks. Some queues start only a part of them and
// keep the rest.
const settleLimit = 3 * time.Second

// Recoveries measures how long the tasks of a killed process wait until another process handles them.
func (s *Suite) Recoveries(ctx context.Context) ([]RecoveryRun, error) {
	tasks := s.Plan.Killed.Tasks
	return eachAtOnce(ctx, s, []int{tasks}, "killed with %d tasks", s.recovering(), tasks, (*fixture).recovery)
}

func (f *fixture) recovery(ctx context.Context, tasks int, subject Recovering) (run RecoveryRun, err error) {
	work := job{Site: f.site(tasks), Source: f.Tally.Addrs()[0], Hang: true}
	victim, err := measure.StartWorkers(ctx, 1, subject.Name(), work)
	if err != nil {
		return run, err
	}
	defer victim.Kill()
	if err := f.fill(ctx, tasks, 1); err != nil {
		return run, err
	}
	// count waits until a set has all tasks, and returns how many it has by then, or by the limit.
	count := func(key string, limit time.Duration) int {
		size := func() int { return int(f.Counts.SCard(ctx, key).Val()) }
		_ = measure.Until(ctx, limit, func() bool { return size() == tasks })
		return size()
	}
	round := RecoveryRound{Tasks: tasks, Begun: count(begunKey, settleLimit)}
	if round.Begun == 0 {
		return run, fmt.Errorf("no task began: %w", measure.ErrTooLong)
	}
	work.Hang = false
	successor, err := measure.StartWorkers(ctx, 1, subject.Name(), work)
	if err != nil {
		return run, err
	}
	defer successor.Kill()
	victim.Kill()
	died := time.Now()
	round.Again, round.Seconds = count(doneKey, f.Plan.Killed.Limit), time.Since(died).Seconds()
	if err := ctx.Err(); err != nil {
		return run, err
	}
	f.Tell("%s, killed with %d tasks: %d redelivered and done after %.1f s", subject.Name(), round.Tasks, round.Again, round.Seconds)
	return RecoveryRun{Subject: subject.Name(), Rounds: []RecoveryRound{round}}, nil
}
