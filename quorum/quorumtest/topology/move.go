package topology

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// In Kubernetes, a server that restarts gets a new address, and its old address may go to any other program. Here a server
// moves by getting a new Front. Its Addr stays the same, like a DNS name that follows the server.

// An Address is one that clients may know, and whose fate the caller decides. The deployment closes it.
type Address struct{ proxy *faultproxy.Proxy }

// String returns "host:port".
func (a Address) String() string { return a.proxy.Addr() }

// Refuse resets all open and new connections.
func (a Address) Refuse() { a.lead("") }

// TimeOut resets the open connections, and leaves new ones without a reply.
func (a Address) TimeOut() {
	a.proxy.Hold(faultproxy.Both)
	a.proxy.Reset()
}

// LeadTo resets the open connections, and sends new ones to a server, which may belong to another deployment.
func (a Address) LeadTo(s *Server) { a.lead(s.Addr()) }

func (a Address) lead(upstream string) {
	a.proxy.Retarget(upstream)
	a.proxy.Reset()
	a.proxy.Heal()
}

// NewAddress returns an address that leads to s, like a DNS name that can go wrong later.
func (d *deployment) NewAddress(s *Server) (Address, error) {
	proxy, err := d.startProxy(s.Addr())
	return Address{proxy}, err
}

// replaceFront gives s a new Front. It returns the old address, which refuses connections.
func (d *deployment) replaceFront(s *Server) (Address, error) {
	front, err := d.startProxy(s.Addr())
	if err != nil {
		return Address{}, err
	}
	old := Address{s.Front}
	old.Refuse()
	s.Front = front
	return old, nil
}

// Move restarts a server of the Cluster at a new address, from its last snapshot, if any. It returns the old address, once all
// running servers know the new one.
func (c *Cluster) Move(ctx context.Context, s *Server) (Address, error) {
	old, err := c.replaceFront(s)
	if err != nil {
		return old, err
	}
	if err := c.RestartServer(ctx, s); err != nil {
		return old, err
	}
	return old, await(ctx, "the Cluster to learn a new address", func(ctx context.Context) error {
		for _, other := range running(c.Servers()) {
			if nodes := other.Client.ClusterNodes(ctx).Val(); !strings.Contains(nodes, s.nodeID+" "+s.AnnouncedAddr()+"@") {
				return fmt.Errorf("%s reports %s", other.Addr(), nodes)
			}
		}
		return nil
	})
}

func running(servers []*Server) []*Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *Server) bool { return !s.Alive() })
}

// MoveReplica restarts a data server at a new address, as a replica of primary. It returns the old address, which must not lead
// to another server: the Sentinels keep it in their lists, and would make that server a replica.
func (s *Sentinel) MoveReplica(ctx context.Context, replica, primary *Server) (Address, error) {
	old, err := s.replaceFront(replica)
	if err != nil {
		return old, err
	}
	if err := replica.Kill(); err != nil {
		return old, err
	}
	return old, replica.RestartWith(ctx, "--replicaof", host, portOf(primary.AnnouncedAddr()))
}

// MoveSentinel restarts a Sentinel at a new address, with its ID and configuration. It needs [Config.MovableSentinels], and
// returns the old address once the other running Sentinels have forgotten it.
func (s *Sentinel) MoveSentinel(ctx context.Context, sentinel *Server) (Address, error) {
	if sentinel.Front == nil {
		return Address{}, errors.New("topology: moving a Sentinel needs Config.MovableSentinels")
	}
	old, err := s.replaceFront(sentinel)
	if err != nil {
		return old, err
	}
	if err := s.RestartSentinel(ctx, sentinel); err != nil {
		return old, err
	}
	return old, await(ctx, "the Sentinels to learn a new address", func(ctx context.Context) error {
		for _, other := range running(s.Sentinels) {
			peers, err := other.Client.Do(ctx, "SENTINEL", "SENTINELS", MasterName).Result()
			if err != nil || strings.Contains(fmt.Sprint(peers), " port "+portOf(old.String())+" ") {
				return errors.Join(fmt.Errorf("%s still lists %v", other.Addr(), old), err)
			}
		}
		return nil
	})
}

// RestartSentinel kills a Sentinel if it is running, and starts it with its ID and configuration.
func (s *Sentinel) RestartSentinel(ctx context.Context, sentinel *Server) error {
	if err := sentinel.Kill(); err != nil {
		return err
	}
	if err := sentinel.Restart(ctx); err != nil {
		return err
	}
	return configureSentinel(ctx, sentinel)
}

// Misdirect makes a Sentinel forget what it knows, and name addr as the primary. It needs [Config.MovableSentinels], because
// it cuts the Sentinel off from the others, which would correct it. Clients still reach its Addr. [Sentinel.Correct] undoes this.
func (s *Sentinel) Misdirect(ctx context.Context, sentinel *Server, addr string) error {
	if sentinel.Front == nil {
		return errors.New("topology: misdirecting a Sentinel needs Config.MovableSentinels")
	}
	Address{sentinel.Front}.Refuse()
	return s.monitorAnew(ctx, sentinel, addr)
}

// Correct ends [Sentinel.Misdirect], and waits until the Sentinel has met the others again. It has the failure timeout of the
// Config afterwards.
func (s *Sentinel) Correct(ctx context.Context, sentinel, primary *Server) error {
	if err := s.monitorAnew(ctx, sentinel, primary.AnnouncedAddr()); err != nil {
		return err
	}
	Address{sentinel.Front}.LeadTo(sentinel)
	return await(ctx, "a Sentinel to discover the others", func(ctx context.Context) error {
		return sentinel.Admin().reports(ctx, "sentinel", fmt.Sprintf("sentinels=%d", sentinelCount))
	})
}

func (s *Sentinel) monitorAnew(ctx context.Context, sentinel *Server, addr string) error {
	settings := []any{"SENTINEL", "SET", MasterName, "down-after-milliseconds", s.config.failureTimeout(), "failover-timeout", failoverTimeout}
	if s.config.Password != "" {
		settings = append(settings, "auth-pass", s.config.Password)
	}
	for _, command := range [][]any{
		{"SENTINEL", "REMOVE", MasterName}, {"SENTINEL", "MONITOR", MasterName, hostOf(addr), portOf(addr), 2}, settings,
	} {
		if err := sentinel.Do(ctx, command...); err != nil {
			return err
		}
	}
	return nil
}
