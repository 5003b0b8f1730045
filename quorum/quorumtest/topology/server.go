package topology

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// A Server is a data server or a Sentinel. Its deployment closes it.
type Server struct {
	*redisserver.Server
	// Client connects directly to the server, so no network fault affects it.
	Client *redis.Client
	// Front is the proxy whose address a data server announces under Sentinel or in a Cluster. Replicas, Sentinels
	// and clients that discover the server connect through Front, whereas Addr bypasses it. Front is nil in a [Group].
	Front *faultproxy.Proxy

	// announcesFront is true for a data server with a Front.
	announcesFront bool
	// nodeID and busPort identify a server of a Cluster on the bus.
	nodeID, busPort string
	// placeholder occupies the server's port between Crash and the next restart.
	placeholder atomic.Pointer[faultproxy.Proxy]
}

// startProcess starts a server that requires the given password, if any.
func (d *deployment) startProcess(ctx context.Context, password string, opts ...redisserver.Option) (*Server, error) {
	process, err := redisserver.Start(ctx, opts...)
	if err != nil {
		return nil, err
	}
	d.onClose(process.Close)
	client := redis.NewClient(&redis.Options{
		Addr: process.Addr(), Password: password, Protocol: 2, DisableIdentity: true,
		ReadTimeout: 20 * time.Second, ContextTimeoutEnabled: true,
	})
	d.onClose(client.Close)
	s := &Server{Server: process, Client: client}
	d.onClose(s.freePort)
	return s, nil
}

// startData starts a data server as a primary.
func (d *deployment) startData(ctx context.Context, directives ...string) (*Server, error) {
	// After a diskless synchronization, the primary sends nothing until the replica's next periodic acknowledgement.
	directives = append(directives, "--repl-diskless-sync", "no", "--repl-diskless-sync-delay", "0")
	password := d.config.Password
	if password != "" {
		directives = append(directives, "--requirepass", password, "--masterauth", password)
	}
	return d.startProcess(ctx, password, append([]redisserver.Option{redisserver.WithConfig(directives...)}, d.config.Options...)...)
}

// startBehindFront starts a data server that announces the address of its Front.
func (d *deployment) startBehindFront(ctx context.Context, directives ...string) (*Server, error) {
	front, err := d.startProxy("")
	if err != nil {
		return nil, err
	}
	s, err := d.startData(ctx, append(directives, announce(front)...)...)
	if err != nil {
		return nil, err
	}
	front.Retarget(s.Addr())
	s.Front, s.announcesFront = front, true
	return s, nil
}

// announce returns the directives that make a data server announce the address of front.
func announce(front *faultproxy.Proxy) []string {
	port := portOf(front.Addr())
	return []string{"--replica-announce-port", port, "--cluster-announce-port", port}
}

// AnnouncedAddr returns the address under which other servers list this one: that of Front if there is one.
func (s *Server) AnnouncedAddr() string {
	if s.Front != nil {
		return s.Front.Addr()
	}
	return s.Addr()
}

// Admin returns an Admin of the server, whose PeerAddr is the announced address.
func (s *Server) Admin() Admin {
	return Admin{Client: s.Client, PeerAddr: s.AnnouncedAddr(), busPort: s.busPort}
}

func admins(servers []*Server) []Admin { return collect(servers, (*Server).Admin) }

// Do runs a command and discards its reply. The error names the server and the command.
func (s *Server) Do(ctx context.Context, args ...any) error { return s.Admin().Do(ctx, args...) }

// Crash kills the server like Kill, and keeps its port occupied until the next restart; connections to the port are
// reset. Otherwise a server of another test could take the port, and this deployment's clients would use that server.
func (s *Server) Crash() error {
	if err := errors.Join(s.Kill(), s.freePort()); err != nil {
		return err
	}
	placeholder, err := faultproxy.StartAt(s.Addr(), "", 1)
	s.placeholder.Store(placeholder)
	return err
}

func (s *Server) freePort() error {
	if placeholder := s.placeholder.Swap(nil); placeholder != nil {
		return placeholder.Close()
	}
	return nil
}

// Restart starts a killed or crashed server again, from its last snapshot, if any.
func (s *Server) Restart(ctx context.Context) error { return s.RestartWith(ctx) }

// RestartWith is like [Server.Restart], and adds directives to the command line of this run only.
func (s *Server) RestartWith(ctx context.Context, directives ...string) error {
	if err := s.freePort(); err != nil {
		return err
	}
	if s.announcesFront {
		directives = append(announce(s.Front), directives...) // the server may have moved
	}
	return s.Server.RestartWith(ctx, directives...)
}

// Counter returns an integer field of INFO, such as sync_full.
func (s *Server) Counter(ctx context.Context, field string) (int64, error) {
	return s.Admin().Counter(ctx, field)
}

// AwaitCaughtUp waits until the server, a replica, has applied everything that primary wrote before the call.
func (s *Server) AwaitCaughtUp(ctx context.Context, primary *Server) error {
	return s.Admin().AwaitCaughtUp(ctx, primary.Admin())
}

// Snapshot writes the snapshot that the server loads at its next restart. A full synchronization also leaves a
// snapshot, on both sides.
func (s *Server) Snapshot(ctx context.Context) error {
	// SAVE is refused while a background save for a replica is running.
	return await(ctx, "a snapshot", func(ctx context.Context) error { return s.Do(ctx, "SAVE") })
}

// AwaitPrimary waits until the server reports that it is a primary.
func (s *Server) AwaitPrimary(ctx context.Context) error {
	return await(ctx, "a promotion", func(ctx context.Context) error { return s.Admin().reports(ctx, "replication", "role:master") })
}

// AwaitReplicas waits until exactly the given replicas are connected to the server, and both sides of each link
// report that it is online. Without arguments it waits until the server has no replica.
func (s *Server) AwaitReplicas(ctx context.Context, replicas ...*Server) error {
	return s.Admin().awaitReplicas(ctx, admins(replicas)...)
}
