package taskqueue

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
)

// workLoop runs jobs until e.ready is closed. Once stop is canceled, it releases jobs instead of running them. If a handler
// calls runtime.Goexit, which ends this goroutine, workLoop starts a replacement.
func (e *engine) workLoop(stop, tasks context.Context, workers *sync.WaitGroup) {
	finished := false
	defer func() {
		if !finished {
			workers.Go(func() { e.workLoop(stop, tasks, workers) })
		}
	}()
	for j := range e.ready {
		if stop.Err() != nil {
			e.release(j)
			continue
		}
		e.runJob(tasks, j)
	}
	finished = true
}

// runJob runs one job and sends its outcome to settleLoop.
func (e *engine) runJob(tasks context.Context, j *job) {
	ctx, cancel := context.WithCancelCause(tasks)
	defer cancel(nil)
	switch err := e.jobs.start(j, cancel); {
	case errors.Is(err, ErrCancelled):
		e.release(j) // settleLoop then confirms the cancellation to the server
		return
	case err != nil:
		e.jobs.remove(j)
		return
	case !e.jobs.isExclusive(j, e.clock.Now()): // after a freeze, expiryLoop would notice that too late
		e.release(j) // the server refuses the release if another consumer has taken the task over
		return
	}
	started := time.Now()
	j.logLater = e.hooks.add
	usercode.Func{Name: "taskqueue: a handler", Later: j.logLater}.Run(func() error { return e.callHandler(ctx, j) }, func(err error) {
		if fault := usercode.FaultOf(err); fault != nil {
			err = &PanicError{Value: fault.Value, Stack: fault.Stack}
		}
		took := time.Since(started)
		e.jobs.finish(j, took)
		o := e.outcomeOf(ctx, j, err)
		o.took = took
		e.outcomes <- o
	})
}

// callHandler calls the handler with the task's timeout.
func (e *engine) callHandler(ctx context.Context, j *job) error {
	if e.cfg.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, e.cfg.timeout)
		defer cancel()
	}
	defer e.watchHandler(ctx, j)()
	return e.handle(ctx, j)
}

// stuckAfter is how long a handler may continue after its context was canceled before a warning is logged.
const stuckAfter = 2 * time.Second

// watchHandler logs a warning if the handler of j ignores the cancellation of ctx. Call returned when the handler has returned.
func (e *engine) watchHandler(ctx context.Context, j *job) (returned func()) {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-done:
		case <-time.After(stuckAfter):
			e.log.stuckHandler(j, context.Cause(ctx))
			<-done
		}
	})
	return func() {
		if !stop() {
			done <- struct{}{}
		}
	}
}

// outcomeOf returns the outcome of a job that has run. A job that failed because the Consumer canceled its context is
// released, which does not count as a failure. A job that this Consumer cannot handle is also released; see passOn.
func (e *engine) outcomeOf(ctx context.Context, j *job, err error) outcome {
	cause := context.Cause(ctx)
	switch {
	case err == nil:
		return outcome{job: j, action: done}
	case errors.Is(cause, ErrStopping), errors.Is(cause, ErrAttemptLost):
		return outcome{job: j, action: released, err: err}
	}
	_, skip := errors.AsType[*skipError](err)
	if later, ok := errors.AsType[*laterError](err); ok && !skip {
		return outcome{job: j, action: released, err: err, delay: min(later.after, MaxTime), passes: resetPasses}
	}
	random := rand.Float64()
	if cannotHandle(err) {
		delay, ok := passOn(j, err, e.countConsumers(ctx), random)
		if delay > 0 || !ok {
			e.log.unhandledTask(j, err)
		}
		if ok {
			return outcome{job: j, action: released, err: err, delay: delay, passes: j.passes() + 1}
		}
	}
	return outcome{job: j, action: failed, err: err, failure: e.cfg.failure(e.names, j, err, random)}
}
