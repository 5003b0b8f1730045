package taskqueue

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// extendsPerVisibility is how often a task is extended within one visibility timeout, so that two extensions can fail without
// losing the task.
const extendsPerVisibility = 3

// exclusiveUntil returns the earliest time at which another consumer could take over an entry. sent is when the command that
// delivered or extended the entry was sent. The result is sent plus the visibility timeout, less 1% for clock drift.
func (e *engine) exclusiveUntil(sent clock.Instant) clock.Instant {
	return sent.Add(e.cfg.visibility - e.cfg.visibility/100)
}

// extendLoop periodically restarts the visibility timeout of all jobs of this process, until alive is canceled. base is the
// context for its Redis commands.
func (e *engine) extendLoop(alive, base context.Context) {
	interval := e.cfg.visibility / extendsPerVisibility
	for next := interval; clock.Sleep(alive, next) == nil; {
		started := time.Now()
		next = interval
		if !e.extendAll(base) {
			next = interval / 10
		}
		next -= time.Since(started)
	}
}

// clockPollInterval is how often expiryLoop reads the clock while there are jobs, since timers stop while the machine
// is suspended.
const clockPollInterval = 250 * time.Millisecond

// expiryLoop cancels the contexts of jobs that could not be extended in time, until alive is canceled. It sends no commands,
// so an unresponsive server cannot delay it.
func (e *engine) expiryLoop(alive context.Context) {
	interval := e.cfg.visibility / extendsPerVisibility
	for next := time.Duration(0); ; {
		planned := e.clock.Now().Add(next)
		// If the first sleep overran, the process was stalled. The second sleep then gives extendLoop time to extend the
		// jobs before they are treated as expired.
		if clock.Sleep(alive, next) != nil || e.clock.Now().Sub(planned) > interval/10 && clock.Sleep(alive, interval/10) != nil {
			return
		}
		expired, soonest := e.jobs.expired(e.clock.Now())
		for _, j := range expired {
			e.loseJob(j, errNotExtended)
		}
		next = interval // a job that is added during the sleep cannot expire within one interval
		if soonest != clock.Forever {
			next = min(next, soonest.Sub(e.clock.Now()), clockPollInterval)
		}
	}
}

var errNotExtended = errors.New("its visibility timeout could not be extended in time")

// loseJob cancels the context of a job whose task was canceled or may have been taken over, and calls Hooks.Lost.
func (e *engine) loseJob(j *job, err error) {
	cause := ErrAttemptLost
	if errors.Is(err, ErrCancelled) {
		cause = ErrCancelled
	}
	e.jobs.markLost(j, cause, func() { layer.CallHook(e.cfg.hooks.Lost, LostEvent{Task: j.taskID(), Attempt: j.attempt, Err: err}) })
}

// extendAll restarts the visibility timeout of all jobs, and reports whether every call succeeded.
func (e *engine) extendAll(ctx context.Context) bool {
	sent, jobs := e.clock.Now(), e.jobs.all()
	succeeded := true
	for len(jobs) > 0 {
		some := jobs[:min(len(jobs), MaxCount/2)]
		jobs = jobs[len(some):]
		c := e.member.call(script.Extend)
		for _, j := range some {
			c.Args = append(c.Args, j.attempt.ID, j.attempt.Deliveries)
		}
		raw, err := run(ctx, e.client, c)
		codes, err := parseCodes(c.Script.Name, raw, err, len(some))
		if err != nil {
			e.reportError("extend", err)
			succeeded = false
			continue
		}
		for i, j := range some {
			if e.jobs.extended(j, codes[i], e.exclusiveUntil(sent)) {
				e.loseJob(j, codeError(codes[i], j.attempt))
			}
		}
	}
	return succeeded
}
