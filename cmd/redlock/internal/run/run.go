package run

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock"
)

// The values of --on-lost, which says what happens to the command if the lease is lost.
const (
	onLostKill = "kill"
	onLostWarn = "warn"
)

// Command is redlock run.
type Command struct {
	connect.NodesFlag
	connect.GuardFlag
	TTL        time.Duration `name:"ttl" default:"10s" help:"How long the lock lasts without renewal, and so how long others wait if this machine crashes."`
	Wait       time.Duration `help:"How long to wait for the lock. Without this flag, run does not wait."`
	OutageWait time.Duration `help:"How long to wait for nodes that are down or in quarantine, but not for a holder. Use it with a longer --min-hold."`
	Also       []string      `sep:"none" placeholder:"NAME" help:"Another lock to hold as well. Can be repeated."`
	Permits    *int          `placeholder:"N" help:"Semaphore: let up to N commands run at once. Use the same N everywhere."`
	Shared     bool          `help:"Read lock: run together with other --shared commands, but never with an exclusive one."`
	MinHold    time.Duration `help:"Hold the lock for at least this long, even if the command exits earlier. If more than --max-ttl is left then, run stays alive and renews the lock."`
	connect.MaxTTLFlag
	EvenNodes bool          `help:"Allow an even number of nodes."`
	OnLost    string        `enum:"kill,warn" default:"kill" placeholder:"ACTION" help:"What to do if the lock is lost: kill the command, or warn and let it continue."`
	KillAfter time.Duration `default:"10s" help:"Time between SIGTERM and SIGKILL."`
	Service   bool          `help:"Forward signals only to the command, which reloads or stops its own child processes."`

	SkipHeld        bool `help:"Exit with 0 if another client holds the lock: silently, unless readers hold it."`
	ExitUnavailable int  `default:"75" placeholder:"CODE" help:"Exit code if too many nodes are down or in quarantine."`
	cli.JSONFlag
	Name    string   `arg:"" help:"Name of the lock."`
	Command []string `arg:"" help:"The command and its arguments."`
}

// Validate returns an error for each flag whose value is out of range.
func (c Command) Validate() error {
	return errors.Join(
		cli.ErrorIf(c.TTL > c.MaxTTL, "--ttl %v exceeds --max-ttl %v: use a shorter TTL, since the lock is renewed while the command runs", c.TTL, c.MaxTTL),
		cli.ErrorIf(c.Wait < 0, "--wait %v must not be negative", c.Wait),
		cli.ErrorIf(c.OutageWait < 0, "--outage-wait %v must not be negative", c.OutageWait),
		cli.ErrorIf(c.OutageWait > 0 && c.Wait > 0, "--outage-wait cannot be combined with --wait, which also waits for the nodes"),
		cli.ErrorIf(c.MinHold < 0, "--min-hold %v must not be negative", c.MinHold),
		cli.ErrorIf(c.KillAfter < 0, "--kill-after %v must not be negative", c.KillAfter),
		cli.ErrorIf(c.ExitUnavailable < 1 || c.ExitUnavailable > 255, "--exit-unavailable %d must be between 1 and 255", c.ExitUnavailable),
		cli.ErrorIf(len(c.Also) > 0 && c.Permits != nil, "--also cannot be combined with --permits"),
		cli.ErrorIf(c.Shared && (len(c.Also) > 0 || c.Permits != nil), "--shared cannot be combined with --also or --permits"),
		connect.CheckPermits(c.Permits))
}

// Run runs the command while holding the lock.
func (c Command) Run(env *cli.Env) error {
	log := &runLog{out: env.Stderr, json: c.JSON, name: c.Name}
	signals := child.CatchSignals()
	signals.HangupReloads = c.Service
	err := c.run(env, signals, log)
	log.flush() // flush before Stop, so that a closed pipe cannot kill redlock with SIGPIPE
	signals.Stop()
	err = log.finish(err)
	if signals.Interrupted && cli.ExitCode(err) == cli.ExitSignal+int(syscall.SIGINT) {
		child.DieOfInterrupt()
	}
	return err
}

func (c Command) run(env *cli.Env, signals *child.Signals, log *runLog) error {
	path, err := child.LookUp(c.Command[0])
	if err != nil {
		return err
	}
	if err := c.checkNodes(); err != nil {
		return err
	}
	if 0 < c.MinHold && c.MinHold <= c.OutageWait {
		slog.Warn(fmt.Sprintf("redlock: --min-hold %v is not longer than --outage-wait %v, so a machine that has waited can repeat the job", c.MinHold, c.OutageWait))
	}
	started, asGiven := clock.System().Now(), c // this clock also counts a suspension of the machine
	locker, err := c.open(env.Ctx, signals)
	if err != nil {
		return err
	}
	defer locker.Close()  //nolint:errcheck // c.release has already reported any failure to release the lock
	if c.OutageWait > 0 { // connecting counts, so that --min-hold needs no allowance for it
		c.OutageWait = max(c.OutageWait-clock.System().Now().Sub(started), time.Nanosecond)
	}
	lease, err := c.acquire(env.Ctx, locker, signals, log)
	if err != nil {
		return err
	}
	defer lease.Release(context.Background()) //nolint:errcheck // only has an effect after a panic; c.release is the normal path
	if err := asGiven.checkLateness(clock.System().Now().Sub(started)); err != nil {
		c.release(lease, log)
		return err
	}
	ran, err := c.execute(env, path, lease, signals, log)
	c.release(lease, log)
	if log.lossReported && c.OnLost == onLostKill {
		return cli.ExitWith(cli.ExitLost, nil)
	}
	if ran {
		awaitMinHold(env, locker, signals, log)
	}
	return err
}

// execute starts and supervises the command, and returns an error that carries its exit code. ran is false if the command
// could not be started.
func (c Command) execute(env *cli.Env, path string, lease heldLocks, signals *child.Signals, log *runLog) (ran bool, err error) {
	job, err := c.start(env, path, lease, signals, log)
	if err != nil {
		return false, err
	}
	code := c.supervise(job, lease, signals, log)
	if err := job.ExpiryError(); err != nil {
		log.lost(err, c.OnLost)
	}
	return true, cli.ExitWith(code, child.DiagnoseExit(c.Command[0], code))
}

// checkNodes returns an error for invalid URLs, and for an even number of nodes without --even-nodes.
func (c Command) checkNodes() error {
	urls, err := c.URLs()
	if err != nil {
		return err
	}
	if n := len(urls); n%2 == 0 && !c.EvenNodes {
		return cli.ExitWith(cli.ExitUsage, fmt.Errorf(
			"%d nodes: an even number tolerates no more failures than %d would; use an odd number, or add --even-nodes", n, n-1))
	}
	return nil
}

// open returns a Locker with open connections.
func (c Command) open(ctx context.Context, signals *child.Signals) (locker *redlock.Locker, err error) {
	err = signals.RunUntilSignal(ctx, func(ctx context.Context) (err error) {
		locker, err = c.Connect(ctx, redlock.WithEvenNodes(), c.GuardOption(),
			redlock.WithTTL(c.TTL), redlock.WithMaxTTL(c.MaxTTL), redlock.WithRenewedHold(c.MinHold), connect.QuietHooks(c.isQuiet()))
		return err
	})
	if err != nil && locker != nil {
		_ = locker.Close() // a failed Close loses nothing: the Locker holds no lock
	}
	return locker, err
}

// isQuiet reports whether to omit the library's messages about nodes that are down or in quarantine. They explain a wait to a
// user, but would make cron send mail for a job with --skip-held.
func (c Command) isQuiet() bool { return c.JSON || c.Wait == 0 && (c.OutageWait == 0 || c.SkipHeld) }

// acquire acquires the lock. A termination signal aborts the wait.
func (c Command) acquire(ctx context.Context, locker *redlock.Locker, signals *child.Signals, log *runLog) (lease heldLocks, err error) {
	started := time.Now()
	err = signals.RunUntilSignal(ctx, func(ctx context.Context) (err error) {
		lease, err = c.acquireLocks(ctx, locker)
		return explainSplitVote(ctx, locker, err)
	})
	if err != nil {
		if lease != nil { // the lock was acquired just as the signal arrived
			c.release(lease, log)
		}
		return nil, c.chooseExit(notAcquired(err))
	}
	log.acquired(lease, c.slotOf(lease), time.Since(started))
	return lease, nil
}

// splitVoteTimeout is how long tryOrWait keeps retrying split votes, in which no client gets a majority of the nodes.
const splitVoteTimeout = 2 * time.Second

// tryOrWait acquires a single lock. With --wait, it waits for up to that long. Without --wait, it fails if another client
// holds the lock, but retries a split vote: cron starts a job on all machines at the same time, and if all gave up after
// splitting the votes, no machine would run the job.
func (c Command) tryOrWait(ctx context.Context, locker *redlock.Locker) (*redlock.Lease, error) {
	if c.OutageWait > 0 {
		return locker.AcquireUnlessHeld(ctx, c.Name, c.modeOption(), redlock.WithOutageWait(c.OutageWait))
	}
	if c.Wait == 0 {
		return locker.AcquireUnlessHeld(ctx, c.Name, c.modeOption(), redlock.WithMaxWait(splitVoteTimeout))
	}
	ctx, cancel := context.WithTimeout(ctx, c.Wait)
	defer cancel()
	return locker.Acquire(ctx, c.Name, c.modeOption())
}

// modeOption returns the option for --shared or --permits, or nil.
func (c Command) modeOption() redlock.AcquireOption {
	if c.Shared {
		return redlock.WithShared()
	}
	return permitsOption(c.Permits)
}

// The reasons why the lock was not acquired, as reported with --json.
const (
	reasonHeld        = "held"        // another client holds the lock
	reasonContended   = "contended"   // several clients tried at once, and none got a majority
	reasonUnknown     = "unknown"     // the lock may be held, but a node that would decide that does not reply
	reasonUnavailable = "unavailable" // too few nodes replied
	reasonQuarantine  = "quarantine"  // too many nodes are in quarantine, and do not vote
)

// A notAcquiredError says why the lock was not acquired.
type notAcquiredError struct {
	reason, text string
	// readers is true if the lock is held by readers or reserved for a writer, so that no other machine may be running the job.
	readers bool
}

func (e *notAcquiredError) Error() string { return "not acquired: " + e.text }

// notAcquired converts an error from acquiring the lock to a notAcquiredError with exit code 75. An error that matches none
// of the reasons above is returned unchanged.
func notAcquired(err error) error {
	held, isHeld := errors.AsType[*redlock.HeldError](err)
	_, inQuarantine := errors.AsType[*redlock.QuarantineError](err)
	var failure *notAcquiredError
	switch {
	case isHeld && held.Split:
		failure = &notAcquiredError{reason: reasonContended, text: describeHeld(held)}
	case isHeld:
		failure = &notAcquiredError{reason: reasonHeld, text: describeHeld(held), readers: held.Shared}
	case inQuarantine:
		failure = &notAcquiredError{reason: reasonQuarantine, text: cli.Explain(err)}
	case errors.Is(err, redlock.ErrNoQuorum), errors.Is(err, context.DeadlineExceeded):
		failure = &notAcquiredError{reason: reasonUnavailable, text: cli.Explain(err)}
	default:
		return err
	}
	return cli.ExitWith(cli.ExitNotAcquired, failure)
}

// explainSplitVote returns err, the error of acquiring the lock, unless it is a split vote while a node does not reply. The usual cause
// is then not a race between clients, but a holder whose majority includes that node.
func explainSplitVote(ctx context.Context, locker *redlock.Locker, err error) error {
	held, isHeld := errors.AsType[*redlock.HeldError](err)
	if !isHeld || !held.Split {
		return err
	}
	status, _ := locker.Status(ctx, held.Name) // the status is partial if it comes with an error
	var silent []string
	holder := "another client"
	for _, node := range status.Nodes {
		if node.Err != nil {
			silent = append(silent, node.Node)
		} else if node.Held {
			holder = cli.HolderName(node.Holder)
		}
	}
	if len(silent) == 0 {
		return err
	}
	text := fmt.Sprintf("%q may be held by %s: the nodes that reply cannot decide that without %s; check the nodes with redlock doctor",
		held.Name, holder, strings.Join(silent, " and "))
	return cli.ExitWith(cli.ExitNotAcquired, &notAcquiredError{reason: reasonUnknown, text: text})
}

// chooseExit changes the exit code as --skip-held and --exit-unavailable demand.
func (c Command) chooseExit(err error) error {
	failure, failed := errors.AsType[*notAcquiredError](err)
	switch {
	case !failed, failure.reason == reasonContended, failure.reason == reasonUnknown:
		return err
	case failure.reason != reasonHeld:
		return cli.ExitWith(c.ExitUnavailable, failure)
	case c.SkipHeld:
		return cli.ExitWith(0, failure)
	}
	return err
}

// describeHeld says who holds the lock, and for how long.
func describeHeld(held *redlock.HeldError) string {
	if held.Split {
		return fmt.Sprintf("%q is contended: several clients tried at once, and none got a majority; try again", held.Name)
	}
	text := fmt.Sprintf("%q is held by %s", held.Name, cli.HolderName(held.Holder))
	if held.Shared {
		text = fmt.Sprintf("%q is held by readers, or reserved for a waiting writer", held.Name)
	}
	if held.Endless {
		return text + ", and its key has no TTL: if the key is another program's data, use another lock name; " +
			"otherwise delete the key on the nodes"
	}
	if held.RetryAfter > 0 {
		text += fmt.Sprintf("; it expires in %v unless it is renewed", held.RetryAfter.Round(100*time.Millisecond))
	}
	return text
}

// release releases the lock and reports a failure. Only the release can show that the lock was lost since its last renewal.
func (c Command) release(lease heldLocks, log *runLog) {
	switch held, err := lease.ReleaseIfHeld(context.Background()); {
	case err == nil && !held:
		log.lost(fmt.Errorf("%w: %q: at its release, the nodes no longer held the lock", redlock.ErrLost, c.Name), c.OnLost)
	case errors.Is(err, redlock.ErrLost):
		log.lost(err, c.OnLost)
	case err != nil:
		log.unreleased(err)
	}
}
