package topology

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// MasterName is the name under which the Sentinels monitor the primary.
const MasterName = "m"

const (
	sentinelCount = 3
	// failoverTimeout is in milliseconds. A split vote is repeated after twice this time. The default is three minutes.
	failoverTimeout = 4000
)

// A Sentinel is a primary with replicas, monitored by three Sentinels with a quorum of two.
type Sentinel struct {
	deployment
	// Servers holds the initial primary, then its replicas.
	Servers []*Server
	// Sentinels holds the Sentinel processes.
	Sentinels []*Server
}

// StartSentinel starts a primary with config.Replicas replicas, and three Sentinels. It takes about two seconds,
// which is the interval at which Sentinels announce themselves to each other.
func StartSentinel(ctx context.Context, config Config) (*Sentinel, error) {
	s := &Sentinel{deployment: deployment{config: config}}
	if err := s.start(ctx, s.startServers, s.startSentinels, s.awaitDiscovery); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Sentinel) startServers(ctx context.Context) (err error) {
	s.Servers, err = startAll(ctx, 1+s.config.Replicas, func(ctx context.Context) (*Server, error) { return s.startBehindFront(ctx) })
	if err != nil {
		return err
	}
	return s.Servers[0].Admin().AttachReplicas(ctx, admins(s.Servers[1:])...)
}

func (s *Sentinel) startSentinels(ctx context.Context) (err error) {
	lines := []string{
		fmt.Sprintf("sentinel monitor %s %s %s 2", MasterName, host, portOf(s.Servers[0].AnnouncedAddr())),
		fmt.Sprintf("sentinel down-after-milliseconds %s %s", MasterName, s.config.failureTimeout()),
		fmt.Sprintf("sentinel failover-timeout %s %d", MasterName, failoverTimeout),
	}
	if s.config.Password != "" {
		lines = append(lines, fmt.Sprintf("sentinel auth-pass %s %q", MasterName, s.config.Password))
	}
	if s.config.SentinelPassword != "" {
		lines = append(lines, fmt.Sprintf("requirepass %q", s.config.SentinelPassword))
	}
	s.Sentinels, err = startAll(ctx, sentinelCount, func(ctx context.Context) (*Server, error) { return s.startSentinel(ctx, lines) })
	return err
}

func (s *Sentinel) startSentinel(ctx context.Context, lines []string) (sentinel *Server, err error) {
	var front *faultproxy.Proxy
	if s.config.MovableSentinels {
		if front, err = s.startProxy(""); err != nil {
			return nil, err
		}
		lines = append(slices.Clip(lines), "sentinel announce-port "+portOf(front.Addr()))
	}
	if sentinel, err = s.startProcess(ctx, s.config.SentinelPassword, redisserver.AsSentinel(lines...)); err != nil {
		return nil, err
	}
	if sentinel.Front = front; front != nil {
		front.Retarget(sentinel.Addr())
	}
	return sentinel, configureSentinel(ctx, sentinel)
}

// configureSentinel applies the settings that a Sentinel needs after each start.
func configureSentinel(ctx context.Context, sentinel *Server) error {
	if sentinel.Front != nil {
		if err := sentinel.Do(ctx, "SENTINEL", "CONFIG", "SET", "announce-port", portOf(sentinel.Front.Addr())); err != nil {
			return err
		}
	}
	// By default, a Sentinel that gets no CPU for two seconds stops acting for thirty (TILT mode).
	return sentinel.Do(ctx, "SENTINEL", "DEBUG", "tilt-trigger", waitLimit.Milliseconds())
}

func (s *Sentinel) awaitDiscovery(ctx context.Context) error {
	want := fmt.Sprintf("slaves=%d,sentinels=%d", s.config.Replicas, sentinelCount)
	for _, sentinel := range s.Sentinels {
		err := await(ctx, "the Sentinels to discover each other", func(ctx context.Context) error {
			return sentinel.Admin().reports(ctx, "sentinel", want)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// SetFailureTimeout changes [Config.FailureTimeout]. Lowering it just before a fault rules out earlier failovers.
func (s *Sentinel) SetFailureTimeout(ctx context.Context, d time.Duration) error {
	for _, sentinel := range s.Sentinels {
		if err := sentinel.Do(ctx, "SENTINEL", "SET", MasterName, "down-after-milliseconds", d.Milliseconds()); err != nil {
			return err
		}
	}
	return nil
}

// Addrs returns the addresses of the Sentinels.
func (s *Sentinel) Addrs() []string { return collect(s.Sentinels, (*Server).Addr) }

// Primary returns the server that all Sentinels name as the primary, or an error if they disagree.
func (s *Sentinel) Primary(ctx context.Context) (*Server, error) {
	var named []string
	for _, sentinel := range s.Sentinels {
		addr, err := sentinel.Client.Do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", MasterName).StringSlice()
		if err != nil {
			return nil, fmt.Errorf("topology: asking Sentinel %s for the primary: %w", sentinel.Addr(), err)
		}
		named = append(named, net.JoinHostPort(addr[0], addr[1]))
	}
	named = slices.Compact(named)
	for _, server := range s.Servers {
		if len(named) == 1 && named[0] == server.AnnouncedAddr() {
			return server, nil
		}
	}
	return nil, fmt.Errorf("topology: the Sentinels do not agree on one of the servers: they name %v", named)
}

// AwaitFailover waits until all Sentinels name the same primary other than old, and returns that server.
func (s *Sentinel) AwaitFailover(ctx context.Context, old *Server) (primary *Server, err error) {
	err = await(ctx, "a Sentinel failover", func(ctx context.Context) (err error) {
		if primary, err = s.Primary(ctx); primary == old {
			return fmt.Errorf("the primary is still %s", old.AnnouncedAddr())
		}
		return err
	})
	return primary, err
}

// Failover sends SENTINEL FAILOVER and returns once a Sentinel has accepted it; see [Sentinel.AwaitFailover]. The old
// primary keeps accepting writes until the Sentinels reconfigure it, which takes about ten seconds.
func (s *Sentinel) Failover(ctx context.Context) error {
	return await(ctx, "a replica that Sentinel can promote", func(ctx context.Context) error {
		return s.Sentinels[0].Do(ctx, "SENTINEL", "FAILOVER", MasterName)
	})
}
