package leader

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// An Elector takes part in the election for one role. Create it with [New], call [Elector.Run], and stop it with
// [Elector.Close] or by canceling the context of Run. All methods may be called from several goroutines.
//
// Invariants:
//   - IsLeader returns nil only while no other Elector can lead;
//   - at most one call of the work runs at a time, and no call starts on a lost lease;
//   - the role is given up only after the work has returned.
//
// Run calls the work in its caller's goroutine. During a term, a second goroutine polls for requests to resign, and a third
// goroutine runs the health check, if there is one. Each call of Observe uses one goroutine. Run or [Elector.Close] waits
// for all of these goroutines. The caller closes the Locker after the Electors.
type Elector struct {
	locker *redlock.Locker
	role   string
	cfg    config

	// watchers tracks the goroutines that Observe has started.
	watchers sync.WaitGroup
	// closing is closed by Close, to stop the goroutines of Observe.
	closing chan struct{}
	// campaignNotice rate-limits the warnings that the Elector cannot campaign.
	campaignNotice notice.Notice
	// workNotice rate-limits the warnings that the work has failed.
	workNotice notice.Notice

	mu     sync.Mutex
	closed bool
	// running is the call of Run in progress, or nil.
	running *runCall
	// active is the current term, or nil while this Elector does not lead.
	active *activeTerm
	// campaignErr is the reason why the Elector cannot campaign, or nil.
	campaignErr error
	// changed is closed and replaced by every call of update, to wake the goroutines of Observe.
	changed chan struct{}
}

// A runCall is a call of Run that has not returned.
type runCall struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// New returns an Elector for a role. The role is the name of the lock that the leader holds. New does no I/O, and the
// caller closes the Locker after the Elector. It returns a [*redlock.ConfigError] that names every rule that the
// arguments break.
//
// The role is used verbatim as a lock name, and the lock named role + ":resign" is reserved as well. To take part in
// several elections, create one Elector per role. The Electors can share one Locker.
func New(locker *redlock.Locker, role string, opts ...Option) (*Elector, error) {
	cfg := newConfig(opts)
	err := cfg.validate(role)
	if locker == nil {
		err = configError(errNilLocker, errors.Unwrap(err))
	}
	if err != nil {
		return nil, err
	}
	return &Elector{
		locker:  locker,
		role:    strings.Clone(role),
		cfg:     cfg,
		closing: make(chan struct{}),
		changed: make(chan struct{}),
	}, nil
}

// Role returns the role that this Elector campaigns for.
func (e *Elector) Role() string { return e.role }

// Locker returns the Locker that was passed to [New].
func (e *Elector) Locker() *redlock.Locker { return e.locker }

// Run campaigns for the role and calls lead whenever this Elector is elected. After lead has returned, Run waits for a
// backoff (see [WithBackoff]) and campaigns again. Run returns only when ctx is done, or when the Elector or its Locker is
// closed. By then lead has returned and the role has been given up. If the Elector cannot campaign, because the health
// check fails or the nodes reject its requests, Run logs the reason to the default logger of package slog, at most once a
// minute, and keeps trying. The exception is a setup that has never worked because the servers do not support the restart
// guard, such as miniredis without [redlock.GuardOff]: Run then returns at once. A missing permission is no such case.
//
// lead runs in the goroutine of Run, with the context of its Term, and must return soon after that context is canceled. The
// term lasts only until lead returns, so a lead function with nothing to do should block on its context, as [Idle] does. An
// error from lead ends the term but not Run. The error is passed to the function of [WithEnded], or, without that option,
// logged at most once a minute. If lead panics or exits its goroutine, the role is given up and the panic continues in the
// caller of Run, as with [redlock.Locker.Do].
//
// Errors: the error of ctx, with its cause; [ErrClosed]; [redlock.ErrClosed]; [ErrRunning] if Run is already running;
// [*redlock.ConfigError] if an option of [WithLease] is invalid; [redlock.ErrNoQuorum] if the servers do not support the
// restart guard.
//
// # Terms and failover
//
// Work never starts on a lost lease, and one Elector never runs its work twice concurrently. The role is given up only
// after the work has returned, and the lease is renewed until then: a leader that resigns and takes a minute to finish
// remains the leader for that minute.
//
// When a leader resigns, the next leader takes over after a few round trips. When a leader dies, the next leader takes over
// after the TTL, as soon as another candidate notices. The failure of a minority of nodes has no effect once the lock is on
// all nodes, which takes about a quarter of a second after a contested election. While a majority of the nodes is down there is
// no leader: the current leader's context is canceled before its lease expires, and no new term begins.
//
// Work that does not return keeps the role as long as its process lives, or until the limit of a [redlock.WithMaxHold] in
// [WithLease]; see [Elector.Healthy]. Work that continues after its lease was lost runs concurrently with the next leader's.
func (e *Elector) Run(ctx context.Context, lead func(ctx context.Context, term Term) error) error {
	if lead == nil {
		return configError(errors.New("the leader function is nil: pass leader.Idle if the leader has no work of its own"))
	}
	if err := checkContext(ctx); err != nil {
		return err
	}
	ctx, end, err := e.startRun(ctx)
	if err != nil {
		return err
	}
	defer end()
	vetted := func(ctx context.Context, term Term) error {
		return usercode.Func{Name: "leader: the error of a leader function"}.Vet(lead(ctx, term))
	}
	c := campaign{elector: e, lead: vetted, backoff: e.cfg.backoff}
	for {
		if err := c.runTerm(ctx); err != nil {
			return err
		}
	}
}

// Idle is a lead function for [Elector.Run] that only waits until its context is canceled. It is for applications that
// check [Elector.IsLeader] instead of doing their work inside Run.
func Idle(ctx context.Context, _ Term) error {
	<-ctx.Done()
	return nil
}

// startRun registers a call of Run. It returns a context that Close cancels, and a function that Run calls on return.
func (e *Elector) startRun(parent context.Context) (ctx context.Context, end func(), err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.closed:
		return nil, nil, ErrClosed
	case e.running != nil:
		return nil, nil, ErrRunning
	}
	ctx, stop := context.WithCancelCause(parent)
	r := &runCall{cancel: stop, done: make(chan struct{})}
	e.running = r
	return ctx, func() {
		stop(nil)
		e.update(func() { e.running, e.campaignErr = nil, nil })
		close(r.done)
	}, nil
}

// update runs change while holding mu, and wakes the goroutines that wait on e.changed.
func (e *Elector) update(change func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
	close(e.changed)
	e.changed = make(chan struct{})
}

// current returns the current term, or nil, and a channel that is closed when the Elector's state changes.
func (e *Elector) current() (*activeTerm, <-chan struct{}) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.active, e.changed
}

// setCampaignErr records why the Elector cannot campaign; nil means that it can. It also logs the reason, because Run keeps
// trying instead of returning the error.
func (e *Elector) setCampaignErr(why error) {
	e.update(func() { e.campaignErr = why })
	if why != nil {
		e.campaignNotice.Warn(fmt.Sprintf("leader: this process cannot be elected for %q until the error is fixed; Run keeps retrying",
			e.role), "err", why)
	}
}

// logWorkFailure logs the error of the work (the lead function of Run) if the work failed before its context was canceled.
// The error would otherwise be invisible, because Run campaigns again instead of returning it.
func (e *Elector) logWorkFailure(end Ended) {
	if end.Err == nil || end.Cause != nil || errors.Is(end.Err, ErrPanicked) {
		return
	}
	e.workNotice.Warn(fmt.Sprintf("leader: the leader function for %q failed, so this process stepped down; "+
		"it will campaign again after a backoff", e.role), "err", end.Err)
}

// Close stops Run and closes all channels returned by Observe. It blocks until any running work has returned and the role
// has been given up; repeated calls block in the same way. The work must not call Close, which would deadlock. Close always
// returns nil.
func (e *Elector) Close() error {
	e.mu.Lock()
	if !e.closed {
		e.closed = true
		close(e.closing)
	}
	r := e.running
	e.mu.Unlock()
	if r != nil {
		r.cancel(ErrClosed)
		<-r.done
	}
	e.watchers.Wait()
	return nil
}

// Resign gives up the role if this Elector leads, and otherwise does nothing. It cancels the term's context with the cause
// [ErrResigned], and blocks until the work has returned and the role is free. The Elector campaigns again after a backoff;
// see [WithBackoff].
//
// ctx bounds only how long Resign waits. The work may call Resign, but must pass the term's context and return afterwards.
// With any other context, Resign would wait for the work that is calling it.
//
// Errors: the error of ctx; [redlock.ErrNoQuorum] if the nodes did not confirm the release, in which case the role may stay
// taken for up to the TTL; [redlock.ErrLost] if the lease was already lost.
func (e *Elector) Resign(ctx context.Context) error {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return err
	}
	t, _ := e.current()
	if t == nil {
		return contextError(ctx)
	}
	t.cancel(ErrResigned)
	select {
	case <-t.done:
		return t.releaseErr
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), ErrResigned) {
			return nil
		}
		return contextError(ctx)
	}
}

// IsLeader returns nil if this Elector leads right now. Otherwise it returns [ErrNotLeader], wrapped with the reason. It
// does no I/O and does not block. Once the term's context is canceled, IsLeader returns an error, even if the work has not
// returned yet.
//
// The Elector does not wait for jobs that the application starts because IsLeader returned nil. A job that may take longer
// than [Term.Remaining] should watch the term's context; see [Elector.Term].
//
// With this method, an Elector satisfies the elector interface of schedulers such as gocron.
func (e *Elector) IsLeader(ctx context.Context) error {
	if err := checkContext(ctx); err != nil {
		return err
	}
	t, _ := e.current()
	if t == nil {
		return ErrNotLeader
	}
	if !t.lease().Valid() {
		return fmt.Errorf("%w of %q: %w", ErrNotLeader, e.role, redlock.ErrLost)
	}
	if work := t.term.Context(); work.Err() != nil {
		return fmt.Errorf("%w of %q anymore: %w", ErrNotLeader, e.role, context.Cause(work))
	}
	return nil
}

// Term returns the current term. The second result is false if this Elector does not lead now.
func (e *Elector) Term() (Term, bool) {
	t, _ := e.current()
	if t == nil || !t.lease().Valid() {
		return Term{}, false
	}
	return t.term, true
}

// Healthy returns nil, or the reason why this process cannot take part in the election:
//   - [ErrNotRunning];
//   - [ErrStuck]: the work is still running more than timeout after its context was canceled, which keeps other candidates
//     from leading;
//   - the nodes reject the campaign for a reason that will not resolve itself;
//   - the health check fails.
//
// A liveness probe should fail only for ErrStuck. The other reasons can affect all candidates at once, and a restart does not
// cure them. Healthy returns nil for unreachable nodes, and for work that hangs while its context is live. It does no I/O.
func (e *Elector) Healthy(timeout time.Duration) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch t := e.active; {
	case e.running == nil:
		return ErrNotRunning
	case t != nil && !t.endedAt.IsZero():
		if late := time.Since(t.endedAt); late > timeout {
			return fmt.Errorf("%w: the function for %q is still running %v after its context was canceled (%w): restart the process",
				ErrStuck, e.role, late.Round(time.Millisecond), context.Cause(t.term.Context()))
		}
	}
	return e.campaignErr
}
