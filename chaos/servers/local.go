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
		experiment.ClockStep,
	}, kind)
}

// Start implements [Fleet]. If the schedule changes clocks, the servers get a clock of their own, which requires a C
// compiler.
func (f *localFleet) Start(ctx context.Context, s experiment.Scenario) ([]Server, error) {
	opts := []redisserver.Option{redisserver.WithPersistence(), redisserver.WithConfig("--enable-debug-command", "local")}
	if !turnsClocks(s.Schedule) {
		servers, err := redisserver.StartFleet(ctx, s.Nodes, opts...)
		return localServers(ctx, servers, make([]*clockshim.Clock, s.Nodes), err)
	}
	var err error
	if f.folder, err = os.MkdirTemp("", "redlock-chaos-"); err != nil {
		return nil, fmt.Errorf("chaos: %w", err)
	}
	library, err := clockshim.Build(ctx, f.folder)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	var (
		servers []*redisserver.Server
		clocks  []*clockshim.Clock
	)
	for node := range s.Nodes {
		c, err := clockshim.NewClock(filepath.Join(f.folder, experiment.NodeName(node)))
		if err != nil {
			return localServers(ctx, servers, clocks, errors.Join(err, f.Close()))
		}
		clocks = append(clocks, c)
		server, err := redisserver.Start(ctx, append(opts, redisserver.WithEnv(clockshim.Env(library, c.Path())...))...)
		if err != nil {
			return localServers(ctx, servers, clocks, errors.Join(err, f.Close()))
		}
		servers = append(servers, server)
	}
	return localServers(ctx, servers, clocks, nil)
}

// localServers prepares the started servers. If that fails, or failed is set, it closes them and returns the error.
func localServers(ctx context.Context, servers []*redisserver.Server, clocks []*clockshim.Clock, failed error) ([]Server, error) {
	var list []Server
	for i, server := range servers {
		s := &localServer{Server: server, clock: clocks[i]}
		list = append(list, s)
		if failed == nil {
			failed = s.prepare(ctx)
		}
	}
	if failed != nil {
		for _, s := range list {
			failed = errors.Join(failed, s.Close())
		}
		return nil, failed
	}
	return list, nil
}

// Close deletes the files of the clocks.
func (f *localFleet) Close() error {
	if f.folder == "" {
		return nil
	}
	return os.RemoveAll(f.folder)
}

// turnsClocks reports whether a fault changes a server's clock.
func turnsClocks(schedule experiment.Schedule) bool {
	return slices.ContainsFunc(schedule, func(f experiment.Fault) bool { return f.Kind == experiment.ClockRate || f.Kind == experiment.ClockStep })
}

// A localServer is one process.
type localServer struct {
	*redisserver.Server
	memory string           // folder of the data on disk
	clock  *clockshim.Clock // or nil
}

// prepare asks the server where it stores its data.
func (s *localServer) prepare(ctx context.Context) error {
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

func (s *localServer) Down(ctx context.Context, kind experiment.FaultKind) error {
	switch kind {
	case experiment.Kill, experiment.KillWiped:
		return s.Kill()
	case experiment.Shutdown, experiment.ShutdownWiped:
		err := askServer(ctx, s, func(ctx context.Context, c *redis.Client) error {
			_ = c.Shutdown(ctx).Err() // closes the connection instead of replying
			return wait.Until(ctx, answerLimit, func(context.Context) error {
				if s.Alive() {
					return errors.New("the server was told to stop and is alive")
				}
				return nil
			})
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

func (s *localServer) Inject(ctx context.Context, f experiment.Fault) (mend func() error, err error) {
	if s.clock == nil {
		return nil, fmt.Errorf("%w: %s, without a clock of its own", experiment.ErrUnsupported, f.Kind)
	}
	return TurnClock(ctx, s, s.clock, f)
}

// Close stops the process and closes its clock.
func (s *localServer) Close() error {
	err := s.Server.Close()
	if s.clock != nil {
		err = errors.Join(err, s.clock.Close())
	}
	return err
}

// TurnClock applies a [experiment.ClockRate] or [experiment.ClockStep] fault to a server's clock, and verifies that the
// server uses it. It is for implementations of [Fleet].
func TurnClock(ctx context.Context, s Server, c *clockshim.Clock, f experiment.Fault) (mend func() error, err error) {
	switch f.Kind {
	case experiment.ClockStep:
		if err := c.Step(f.By); err != nil {
			return nil, err
		}
		return func() error { return nil }, verifyClock(ctx, s, c)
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

var errDown = errors.New("the server is down")

// directOptions returns options for a connection that bypasses the proxies.
func directOptions(s Server) *redis.Options {
	return &redis.Options{Addr: s.Addr(), ReadTimeout: answerLimit, ContextTimeoutEnabled: true, MaxRetries: -1}
}
