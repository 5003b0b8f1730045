package topology

import (
	"context"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A Group is a primary with replicas and without automatic failover.
type Group struct {
	deployment
	// Members holds the initial primary, then its replicas, then the servers from [Group.AddMember].
	Members []*Member
}

// A Member is a server of a [Group].
type Member struct {
	*Server
	// Link is the proxy through which the member replicates while it is a replica. The FAILOVER command bypasses
	// Link, because it connects the demoted primary directly to its successor.
	Link *faultproxy.Proxy
}

// StartGroup starts a primary with config.Replicas replicas.
func StartGroup(ctx context.Context, config Config) (*Group, error) {
	g := &Group{deployment: deployment{config: config}}
	if err := g.start(ctx, g.startMembers); err != nil {
		return nil, err
	}
	return g, nil
}

func (g *Group) startMembers(ctx context.Context) error {
	for range 1 + g.config.Replicas {
		if _, err := g.AddMember(ctx); err != nil {
			return err
		}
	}
	primary, replicas := g.Members[0], g.Members[1:]
	for _, r := range replicas {
		if err := r.Follow(ctx, primary); err != nil {
			return err
		}
	}
	return primary.AwaitReplicas(ctx, replicas...)
}

// AddMember starts an empty primary and appends it to Members. It must not run concurrently with other uses of Members.
func (g *Group) AddMember(ctx context.Context) (*Member, error) {
	link, err := g.startProxy("")
	if err != nil {
		return nil, err
	}
	s, err := g.startData(ctx)
	if err != nil {
		return nil, err
	}
	m := &Member{Server: s, Link: link}
	g.Members = append(g.Members, m)
	return m, nil
}

// AwaitReplicas is [Server.AwaitReplicas] for members.
func (m *Member) AwaitReplicas(ctx context.Context, replicas ...*Member) error {
	return m.Admin().awaitReplicas(ctx, collect(replicas, (*Member).Admin)...)
}

// Promote makes the member a primary. It does not tell the previous primary or the other replicas.
func (m *Member) Promote(ctx context.Context) error { return m.Admin().Promote(ctx) }

// Follow makes the member a replica of primary, over a new connection and without any earlier fault of Link. It does
// not wait for the synchronization; see [Member.AwaitReplicas].
func (m *Member) Follow(ctx context.Context, primary *Member) error {
	m.relink(primary)
	return m.Admin().follow(ctx, m.Link.Addr())
}

// relink points Link at primary. It resets before it heals, so that data held by a stall is lost and not delivered.
func (m *Member) relink(primary *Member) {
	m.Link.Retarget(primary.Addr())
	m.Link.Reset()
	m.Link.Heal()
}

// StallReplication holds all traffic between the member and its primary. Both still consider the link online.
func (m *Member) StallReplication() { m.Link.Hold(faultproxy.Both) }

// ResumeReplication delivers what [Member.StallReplication] held, and ends the stall.
func (m *Member) ResumeReplication() { m.Link.Release(faultproxy.Both) }

// RestartAsPrimary kills the member if it is running, and starts it as a primary from its last snapshot, if any.
func (m *Member) RestartAsPrimary(ctx context.Context) error {
	if err := m.Kill(); err != nil {
		return err
	}
	return m.Restart(ctx)
}

// RestartAsReplica kills the member if it is running, and starts it as a replica of primary from its last snapshot,
// if any. The resynchronization is partial if the primary's backlog reaches back to the snapshot.
func (m *Member) RestartAsReplica(ctx context.Context, primary *Member) error {
	if err := m.Kill(); err != nil {
		return err
	}
	m.relink(primary)
	return m.RestartWith(ctx, "--replicaof", host, portOf(m.Link.Addr()))
}

// An Endpoint is a stable address for clients that leads to one member at a time, like the DNS name or the load
// balancer of a managed service.
type Endpoint struct{ *faultproxy.Proxy }

// NewEndpoint starts an endpoint that leads to the given member. The group closes it.
func (g *Group) NewEndpoint(to *Member) (*Endpoint, error) {
	p, err := g.startProxy(to.Addr())
	if err != nil {
		return nil, err
	}
	return &Endpoint{p}, nil
}

// Point sends new connections to the given member. Open connections stay where they are, as after a DNS change.
func (e *Endpoint) Point(to *Member) { e.Retarget(to.Addr()) }

// Switch resets the open connections, sends new ones to the given member, and ends all faults of the endpoint.
func (e *Endpoint) Switch(to *Member) {
	e.Point(to)
	e.Reset()
	e.Heal()
}
