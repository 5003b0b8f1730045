package servers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// LocalFleet returns the fleet that [NewProcesses] uses: redis-server processes on this machine.
func LocalFleet() Fleet { return new(localFleet) }

// localFleet implements [LocalFleet].
type localFleet struct{ folder string }

func (*localFleet) Kind() string { return "processes" }

func (*localFleet) Can(kind experiment.FaultKind) bool {
	return slices.Contains([]experiment.FaultKind{
		experiment.Kill, experiment.KillWiped, experiment.Shutdown, experiment.ShutdownWiped, experiment.ClockRate,
		experiment.ClockStep, experiment.Failover, experiment.SplitBrain, experiment.Failback, experiment.SlotMigration,
		experiment.SentinelFailover,
	}, kind)
}

// Start implements [Fleet]. If the schedule changes clocks, the servers get a clock of their own, which requires a C
// compiler.
func (f *localFleet) Start(ctx context.Context, s experiment.Scenario) (servers []Server, err error) {
	library := ""
	if changesClocks(s.Schedule) {
		if f.folder, err = os.MkdirTemp("", "redlock-chaos-"); err != nil {
			return nil, fmt.Errorf("chaos: %w", err)
		}
		if library, err = clockshim.Build(ctx, f.folder); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	servers = make([]Server, s.Servers())
	err = wait.All(len(servers), func(node int) error {
		server := new(localServer)
		servers[node] = server
		if s.IsSentinel(node) {
			return server.startSentinel(ctx)
		}
		return server.start(ctx, s.Topology, library, filepath.Join(f.folder, experiment.NodeName(node)))
	})
	if err != nil {
		return nil, errors.Join(err, closeServers(servers), f.Close())
	}
	return servers, nil
}

// Close deletes the files of the clocks, if there are any.
func (f *localFleet) Close() error { return os.RemoveAll(f.folder) }

// changesClocks reports whether a fault changes a server's clock.
func changesClocks(schedule experiment.Schedule) bool {
	return slices.ContainsFunc(schedule, func(f experiment.Fault) bool { return f.Kind == experiment.ClockRate || f.Kind == experiment.ClockStep })
}

// closeServers closes the servers concurrently.
func closeServers(servers []Server) error {
	return wait.All(len(servers), func(i int) error { return servers[i].Close() })
}

// A localServer is one process.
type localServer struct {
	*redisserver.Server
	memory string           // folder of the data on disk
	clock  *clockshim.Clock // or nil
}

// start starts the process, and asks where it stores its data. With the library of clockshim, it has a clock in that file.
func (s *localServer) start(ctx context.Context, topology experiment.Topology, library, clockFile string) (err error) {
	opts := []redisserver.Option{redisserver.WithPersistence(), redisserver.WithConfig("--enable-debug-command", "local")}
	if topology == experiment.Sharded {
		opts = append(opts, redisserver.WithConfig("--cluster-enabled", "yes"))
	}
	if library != "" {
		if s.clock, err = clockshim.NewClock(clockFile); err != nil {
			return err
		}
		opts = append(opts, redisserver.WithEnv(clockshim.Env(library, s.clock.Path())...))
	}
	if s.Server, err = redisserver.Start(ctx, opts...); err != nil {
		return err
	}
	return askServer(ctx, s, func(ctx context.Context, c *redis.Client) error {
		config, err := c.ConfigGet(ctx, "*dir*").Result()
		if err != nil {
			return err
		}
		if config["dir"] == "" || config["appenddirname"] == "" {
			return errors.New("the server does not say where it keeps its memory: version 7 does")
		}
		s.memory = filepath.Join(config["dir"], config["appenddirname"])
		return nil
	})
}

func (s *localServer) startSentinel(ctx context.Context) (err error) {
	s.Server, err = redisserver.Start(ctx, redisserver.AsSentinel())
	return err
}

// PeerAddr implements [Peer].
func (s *localServer) PeerAddr(context.Context) (string, error) { return s.Addr(), nil }

func (s *localServer) Down(ctx context.Context, kind experiment.FaultKind) error {
	switch kind {
	case experiment.Kill, experiment.KillWiped:
		return s.Kill()
	case experiment.Shutdown, experiment.ShutdownWiped:
		if !s.Alive() {
			return errDown
		}
		_ = tellServer(ctx, s, "SHUTDOWN") // closes the connection instead of replying
		err := wait.Until(ctx, answerLimit, func(context.Context) error {
			if s.Alive() {
				return errors.New("the server was told to stop and is alive")
			}
			return nil
		})
		return errors.Join(err, s.Kill()) // which also waits
	}
	return fmt.Errorf("%w: %s", experiment.ErrUnsupported, kind)
}

func (s *localServer) Up(ctx context.Context, forget bool) error {
	if forget {
		if err := os.RemoveAll(s.memory); err != nil {
			return err
		}
	}
	return s.Restart(ctx)
}

func (s *localServer) Pause(context.Context) error  { return s.Server.Pause() }
func (s *localServer) Resume(context.Context) error { return s.Server.Resume() }

func (s *localServer) Inject(ctx context.Context, f experiment.Fault) (endFault func() error, err error) {
	if s.clock == nil {
		return nil, fmt.Errorf("%w: %s, without a clock of its own", experiment.ErrUnsupported, f.Kind)
	}
	return TurnClock(ctx, s, s.clock, f)
}

// Close stops the process and closes its clock, as far as they were started.
func (s *localServer) Close() (err error) {
	if s.Server != nil {
		err = s.Server.Close()
	}
	if s.clock != nil {
		err = errors.Join(err, s.clock.Close())
	}
	return err
}

// TurnClock applies a [experiment.ClockRate] or [experiment.ClockStep] fault to a server's clock, and verifies that the
// server uses it. It is for implementations of [Fleet].
func TurnClock(ctx context.Context, s Server, c *clockshim.Clock, f experiment.Fault) (endFault func() error, err error) {
	switch f.Kind {
	case experiment.ClockStep:
		if err := c.Step(f.By); err != nil {
			return nil, err
		}
		return noop, verifyClock(ctx, s, c)
	case experiment.ClockRate:
		if err := c.Set(c.Offset(), f.Amount-1); err != nil {
			return nil, err
		}
		return func() error {
			return errors.Join(verifyClock(context.WithoutCancel(ctx), s, c), c.Set(c.Offset(), 0))
		}, verifyClock(ctx, s, c)
	}
	return nil, fmt.Errorf("%w: %s", experiment.ErrUnsupported, f.Kind)
}

// verifyClock returns an error if the server's time differs from the clock.
func verifyClock(ctx context.Context, s Server, c *clockshim.Clock) error {
	return askServer(ctx, s, func(ctx context.Context, client *redis.Client) error {
		least := time.Now().Add(c.Offset())
		shown, err := client.Time(ctx).Result()
		if err != nil {
			return err
		}
		most := time.Now().Add(c.Offset())
		if least, most = least.Add(-clockTolerance), most.Add(clockTolerance); shown.Before(least) || shown.After(most) {
			return fmt.Errorf("the server's clock was turned, and it shows %v, which is not between %v and %v", shown, least, most)
		}
		return nil
	})
}

// clockTolerance is how far a server's time may differ from the clock: Redis reports microseconds, and rates are
// rounded.
const clockTolerance = time.Millisecond

// answerLimit is how long a healthy server may take to answer on a busy machine.
const answerLimit = 30 * time.Second

// askServer calls question with a connection that bypasses the proxies.
func askServer(ctx context.Context, s Server, question func(context.Context, *redis.Client) error) error {
	if !s.Alive() {
		return errDown
	}
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	c := redis.NewClient(directOptions(s))
	defer func() { _ = c.Close() }() // the question was answered, so errors do not matter
	return question(ctx, c)
}

// askServerUntil is like askServer, and repeats the question until it returns nil.
func askServerUntil(ctx context.Context, s Server, question func(context.Context, *redis.Client) error) error {
	return askServer(ctx, s, func(ctx context.Context, c *redis.Client) error {
		return wait.Until(ctx, answerLimit, func(ctx context.Context) error { return question(ctx, c) })
	})
}

// tellServer sends one command past the proxies, and returns its error.
func tellServer(ctx context.Context, s Server, command ...any) error {
	return askServer(ctx, s, func(ctx context.Context, c *redis.Client) error { return c.Do(ctx, command...).Err() })
}

var errDown = errors.New("the server is down")

// directOptions returns options for a connection that bypasses the proxies.
func directOptions(s Server) *redis.Options {
	return &redis.Options{Addr: s.Addr(), ReadTimeout: answerLimit, ContextTimeoutEnabled: true, MaxRetries: -1}
}
