package topology

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// An Admin administers one running server through Redis commands alone, so the server may be a process or a container.
// If the server's addresses change, make a new Admin.
type Admin struct {
	// Client connects directly to the server. The caller closes it.
	Client *redis.Client
	// PeerAddr is the address at which other servers reach the server, "ip:port".
	PeerAddr string

	// busPort is the port of the server's Cluster bus, or empty for the default.
	busPort string
}

func (a Admin) addr() string { return a.Client.Options().Addr }

// Do runs a command and discards its reply. The error names the server and the command.
func (a Admin) Do(ctx context.Context, args ...any) error {
	_, err := a.query(ctx, args...)
	return err
}

// query is like Do, and returns the reply if it is a string.
func (a Admin) query(ctx context.Context, args ...any) (string, error) {
	reply, err := a.Client.Do(ctx, args...).Result()
	if err != nil {
		return "", fmt.Errorf("topology: %v on %s: %w", args, a.addr(), err)
	}
	text, _ := reply.(string)
	return text, nil
}

// Info returns a field of INFO, such as role, or "" if there is no such field.
func (a Admin) Info(ctx context.Context, field string) (string, error) {
	info, err := a.query(ctx, "INFO")
	_, rest, _ := strings.Cut(info, "\n"+field+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value, err
}

// Counter returns an integer field of INFO, such as sync_full.
func (a Admin) Counter(ctx context.Context, field string) (int64, error) {
	value, err := a.Info(ctx, field)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("topology: INFO on %s has no integer field %s: %w", a.addr(), field, err)
	}
	return n, nil
}

// reports returns an error unless a section of INFO contains all the given strings.
func (a Admin) reports(ctx context.Context, section string, want ...string) error {
	info, err := a.query(ctx, "INFO", section)
	if i := slices.IndexFunc(want, func(w string) bool { return !strings.Contains(info, w) }); err == nil && i >= 0 {
		return fmt.Errorf("INFO on %s lacks %q: %s", a.addr(), want[i], strings.Join(strings.Fields(info), " "))
	}
	return err
}

// Promote makes the server a primary. It does not tell the previous primary or the other replicas.
func (a Admin) Promote(ctx context.Context) error { return a.Do(ctx, "REPLICAOF", "NO", "ONE") }

// follow makes the server a replica of the primary at addr, and does not wait for the synchronization.
func (a Admin) follow(ctx context.Context, addr string) error {
	return a.Do(ctx, "REPLICAOF", hostOf(addr), portOf(addr))
}

// AttachReplicas makes the given servers the replicas of this one, which must have no others, and waits until they are online.
func (a Admin) AttachReplicas(ctx context.Context, replicas ...Admin) error {
	for _, r := range replicas {
		if err := r.follow(ctx, a.PeerAddr); err != nil {
			return err
		}
	}
	return a.awaitReplicas(ctx, replicas...)
}

// awaitReplicas implements [Server.AwaitReplicas].
func (a Admin) awaitReplicas(ctx context.Context, replicas ...Admin) error {
	return await(ctx, "replicas to be online", func(ctx context.Context) error {
		want := []string{fmt.Sprintf("connected_slaves:%d\r", len(replicas))}
		for _, r := range replicas {
			if err := r.reports(ctx, "replication", "master_link_status:up"); err != nil {
				return err
			}
			want = append(want, "port="+portOf(r.PeerAddr)+",state=online")
		}
		return a.reports(ctx, "replication", want...)
	})
}

// AwaitCaughtUp waits until the server, a replica, has applied everything that primary wrote before the call.
func (a Admin) AwaitCaughtUp(ctx context.Context, primary Admin) error {
	written, err := primary.Counter(ctx, "master_repl_offset")
	if err != nil {
		return err
	}
	return await(ctx, "a replica to catch up", func(ctx context.Context) error {
		applied, err := a.Counter(ctx, "slave_repl_offset")
		if err == nil && applied < written {
			return fmt.Errorf("%s is at offset %d of %d", a.addr(), applied, written)
		}
		return err
	})
}

// hostOf and portOf return the parts of an address that a listener or a fleet reported.
func hostOf(addr string) string {
	name, _, _ := net.SplitHostPort(addr)
	return name
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
