package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock"
)

// Command is redlock bench.
type Command struct {
	connect.NodesFlag
	connect.GuardFlag
	Callers []int         `default:"1,8,64" placeholder:"N,..." help:"Numbers of concurrent callers to measure, one number after another."`
	Clients int           `default:"8" help:"Number of clients that compete for one lock. 0 skips that measurement."`
	For     time.Duration `default:"3s" help:"How long each measurement takes, from 10ms to 10m."`
	TTL     time.Duration `name:"ttl" default:"10s" help:"TTL of the locks. The default is shortened to the MaxTTL that the nodes have stored. A longer value raises that MaxTTL."`
	cli.JSONFlag
}

const (
	minBenchTime = 10 * time.Millisecond
	maxBenchTime = 10 * time.Minute
	maxCallers   = 10_000
	maxClients   = 64
)

// Validate returns an error if the value of a flag is out of range.
func (c Command) Validate() error {
	errs := []error{
		cli.ErrorIf(c.For < minBenchTime || c.For > maxBenchTime, "--for %v must be between %v and %v", c.For, minBenchTime, maxBenchTime),
		cli.ErrorIf(c.Clients < 0 || c.Clients == 1 || c.Clients > maxClients, "--clients %d must be 0, or between 2 and %d", c.Clients, maxClients),
	}
	for _, callers := range c.Callers {
		errs = append(errs, cli.ErrorIf(callers < 1 || callers > maxCallers, "--callers %d must be between 1 and %d", callers, maxCallers))
	}
	return errors.Join(errs...)
}

// Run measures, and prints the results.
func (c Command) Run(env *cli.Env, parsed *kong.Context) error {
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	ttl, maxTTL, err := c.chooseTTLs(ctx, connect.FlagOrigin(parsed, "ttl") == "--ttl")
	if err != nil && ctx.Err() == nil {
		return err
	}
	open := func(ctx context.Context) (*redlock.Locker, error) {
		return c.Connect(ctx, c.GuardOption(), redlock.WithTTL(ttl), redlock.WithMaxTTL(maxTTL), redlock.WithEvenNodes(), connect.QuietHooks(true))
	}
	b := &bench{
		open: open, length: c.For, progress: cli.NewProgress(env.Stderr),
		prefix: "redlock-bench:" + strconv.FormatUint(rand.Uint64(), 36) + ":",
	}
	p := Report{TTL: cli.Millis(ttl), For: cli.Millis(c.For)}
	err = b.measure(ctx, c, &p)
	b.progress.Clear()
	p.Interrupted, p.Unavailable = ctx.Err() != nil, b.unavailable
	if err != nil && !p.Interrupted {
		return err
	}
	return cli.RequireQuorum(c.Print(env.Stdout, p), p.Interrupted || p.allLoadsCompleted())
}

// A bench holds the settings that all measurements share.
type bench struct {
	// open returns a Locker with its own connections.
	open     func(context.Context) (*redlock.Locker, error)
	length   time.Duration
	prefix   string
	progress *cli.Progress
	// unavailable are the nodes that a measurement has not been able to use.
	unavailable []string
}

// measure runs all measurements and adds them to the report. It stops when ctx is canceled.
func (b *bench) measure(ctx context.Context, c Command, p *Report) (err error) {
	locker, err := b.open(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locker.Close()) }()
	if p.Nodes, err = b.checkNodes(ctx, locker); err != nil {
		return err
	}
	for _, callers := range c.Callers {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		p.Loads = append(p.Loads, b.load(ctx, locker, callers))
	}
	if c.Clients == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	p.HandOff, err = b.handOff(ctx, c.Clients)
	return err
}

// run starts one goroutine per caller, each of which calls cycle in a loop for b.length. It returns the number of samples
// per second that were recorded in done.
func (b *bench) run(ctx context.Context, what string, callers int, done *latencyRecorder, cycle func(ctx context.Context, caller int)) rate {
	ctx, cancel := context.WithTimeout(ctx, b.length)
	defer cancel()
	var all sync.WaitGroup
	start := time.Now()
	for caller := range callers {
		all.Go(func() {
			for ctx.Err() == nil {
				cycle(ctx, caller)
			}
		})
	}
	for going := true; going; going = clock.Sleep(ctx, cli.FrameInterval) == nil {
		took := time.Since(start)
		b.progress.Set(fmt.Sprintf("%s: %v of %v, %s per second", what, took.Round(cli.FrameInterval), b.length, perSecond(done.summary().Count, max(took, time.Millisecond))))
	}
	all.Wait()
	return perSecond(done.summary().Count, time.Since(start))
}

// noteUnavailable notes the nodes that grant no locks. A majority hides them, so they cause no failures.
func (b *bench) noteUnavailable(locker *redlock.Locker) {
	for _, node := range locker.Stats().Nodes {
		if (node.Down || node.Condition != redlock.NodeGranting) && !slices.Contains(b.unavailable, node.Node) {
			b.unavailable = append(b.unavailable, node.Node)
		}
	}
}

// checkNodes acquires and releases one lock, so that unusable nodes cause an error before any measurement starts. It returns
// the names of the nodes.
func (b *bench) checkNodes(ctx context.Context, locker *redlock.Locker) ([]string, error) {
	lease, err := locker.TryAcquire(ctx, b.prefix+"reach")
	if err != nil {
		return nil, err
	}
	status, err := locker.Status(ctx, lease.Name())
	names := make([]string, len(status.Nodes))
	for i, node := range status.Nodes {
		names[i] = node.Node
	}
	return names, errors.Join(err, lease.Release(context.WithoutCancel(ctx)))
}
