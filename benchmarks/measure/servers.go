package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A Site contains the addresses of the nodes, and the settings that all subjects share.
type Site struct {
	Addrs []string      // host:port, one per node
	TTL   time.Duration // TTL of a lock that is not extended
}

// PoolSize is the number of connections that go-redis may open to a server at a distance. Its default of ten per core would
// limit a library that needs a connection for each concurrent request.
const PoolSize = 128

// URLs returns the addresses of Redis servers as URLs.
func URLs(addrs []string) []string {
	return Mapped(addrs, func(addr string) string { return "redis://" + addr })
}

// Servers are the nodes of a scenario. The caller that started them must close them.
type Servers interface {
	Addrs() []string
	// Usage returns the resource usage of the servers so far.
	Usage(ctx context.Context) (ServerUsage, error)
	Close() error
}

// A Host is a subject whose nodes are not Redis servers. It starts its own servers.
type Host interface {
	Host(ctx context.Context, nodes int) (Servers, error)
}

// Serve starts n servers for a subject: its own ones if it is a [Host], and otherwise Redis servers.
func Serve(ctx context.Context, subject any, n int) (Servers, error) {
	if host, is := subject.(Host); is {
		return host.Host(ctx, n)
	}
	return StartFleet(ctx, n)
}

// A Server is a Host whose servers are processes of this program.
type Server interface {
	Host
	// Serve runs the server if this process was started as one, and reports whether it was.
	Serve() (served bool, err error)
}

// A ServerUsage is the total resource usage of all servers. Fields that a kind of server does not report are zero.
type ServerUsage struct {
	CPU      time.Duration    // user and system time
	Commands int64            // including commands in scripts
	Reads    int64            // reads from the network; one may contain many commands
	ByName   map[string]int64 // calls by command name
	Scripts  time.Duration    // time in scripts, including their commands

	// servers is the number of servers that were asked for their usage.
	servers int64
}

// During returns the resource usage of the servers while do runs.
func During(ctx context.Context, servers Servers, do func() error) (ServerUsage, error) {
	before, err := servers.Usage(ctx)
	if err == nil {
		err = do()
	}
	if err != nil {
		return ServerUsage{}, err
	}
	after, err := servers.Usage(ctx)
	return after.Sub(before), err
}

// Sub returns the usage since an earlier call of Usage, without the INFO commands of those calls.
func (u ServerUsage) Sub(earlier ServerUsage) ServerUsage {
	// The later INFO includes the earlier one, but not itself. Any further ones are a subject's.
	infoCalls := min(u.ByName[usageCommand]-earlier.ByName[usageCommand], u.servers)
	d := ServerUsage{
		CPU:      u.CPU - earlier.CPU,
		Commands: u.Commands - earlier.Commands - infoCalls,
		Reads:    u.Reads - earlier.Reads - infoCalls,
		Scripts:  u.Scripts - earlier.Scripts,
		ByName:   make(map[string]int64),
	}
	for name, calls := range u.ByName {
		if n := calls - earlier.ByName[name]; n > 0 && name != usageCommand {
			d.ByName[name] = n
		}
	}
	return d
}

// usageCommand is the command with which the harness reads the usage.
const usageCommand = "info"

// add adds the usage of one server, which is its reply to INFO by section.
func (u *ServerUsage) add(info map[string]map[string]string) error {
	var system, user float64
	var commands, reads int64
	totals := []string{
		info["CPU"]["used_cpu_sys"], info["CPU"]["used_cpu_user"], info["Stats"]["total_commands_processed"], info["Stats"]["total_reads_processed"],
	}
	if _, err := fmt.Sscan(strings.Join(totals, " "), &system, &user, &commands, &reads); err != nil {
		return fmt.Errorf("benchmarks: unexpected totals %q in the reply to INFO: %w", totals, err)
	}
	u.CPU += time.Duration((system + user) * float64(time.Second))
	u.servers++
	u.Commands += commands
	u.Reads += reads
	if u.ByName == nil {
		u.ByName = make(map[string]int64)
	}
	for name, figures := range info["Commandstats"] {
		var calls, micros int64
		if _, err := fmt.Sscanf(figures, "calls=%d,usec=%d", &calls, &micros); err != nil {
			return fmt.Errorf("benchmarks: unexpected %s:%s in the reply to INFO: %w", name, figures, err)
		}
		name = strings.TrimPrefix(name, "cmdstat_")
		u.ByName[name] += calls
		if slices.Contains(scriptCommands, name) {
			u.Scripts += time.Duration(micros) * time.Microsecond
		}
	}
	return nil
}

// scriptCommands are the commands that run scripts.
var scriptCommands = []string{"evalsha", "eval", "fcall"}

// ScriptCalls returns the number of script calls.
func (u ServerUsage) ScriptCalls() (calls int64) {
	for _, name := range scriptCommands {
		calls += u.ByName[name]
	}
	return calls
}

// Closers is a stack of cleanup functions for the resources of a measurement.
type Closers []func() error

// Add pushes a cleanup function, which Close calls before those added earlier.
func (c *Closers) Add(end func() error) { *c = append(*c, end) }

// Close calls the cleanup functions in reverse order.
func (c *Closers) Close() (err error) {
	for _, end := range slices.Backward(*c) {
		err = errors.Join(err, end())
	}
	return err
}

// A Fleet is a group of Redis servers on 127.0.0.1 that this process has started.
type Fleet struct {
	servers []*redisserver.Server
	clients []*redis.Client
	started Closers
}

// StartFleet starts n servers, and bootstraps them so that they may vote at once.
func StartFleet(ctx context.Context, n int) (*Fleet, error) {
	servers, err := redisserver.StartFleet(ctx, n, redisserver.Opened())
	if err != nil {
		return nil, err
	}
	f := &Fleet{servers: servers, started: Mapped(servers, func(s *redisserver.Server) func() error { return s.Close })}
	for _, s := range servers {
		// Each client opens its only connection now, so that reading the usage later takes a single command.
		client := redis.NewClient(&redis.Options{Addr: s.Addr(), PoolSize: 1, DisableIdentity: true})
		f.clients = append(f.clients, client)
		f.started.Add(client.Close)
		if err := client.Info(ctx, "server").Err(); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

// AddReplica starts a replica of the first server, and waits until it is in sync. The replica connects to addr, which may be
// that of a proxy. Close stops the replica; the other methods ignore it.
func (f *Fleet) AddReplica(ctx context.Context, addr string) error {
	// After a diskless synchronization, the primary would send nothing until the replica's next periodic acknowledgment.
	if err := f.clients[0].ConfigSet(ctx, "repl-diskless-sync", "no").Err(); err != nil {
		return err
	}
	replica, err := redisserver.Start(ctx)
	if err != nil {
		return err
	}
	f.started.Add(replica.Close)
	client := redis.NewClient(&redis.Options{Addr: replica.Addr(), DisableIdentity: true})
	f.started.Add(client.Close)
	return topology.Admin{Client: f.clients[0], PeerAddr: addr}.AttachReplicas(ctx, topology.Admin{Client: client, PeerAddr: replica.Addr()})
}

// Addrs returns the servers' addresses.
func (f *Fleet) Addrs() []string { return Mapped(f.servers, (*redisserver.Server).Addr) }

// Server returns the i-th server, to inject faults.
func (f *Fleet) Server(i int) *redisserver.Server { return f.servers[i] }

// Usage returns the usage of all servers together.
func (f *Fleet) Usage(ctx context.Context) (ServerUsage, error) {
	var sum ServerUsage
	for _, client := range f.clients {
		info, err := client.InfoMap(ctx, "cpu", "stats", "commandstats").Result()
		if err == nil {
			err = sum.add(info)
		}
		if err != nil {
			return ServerUsage{}, fmt.Errorf("reading the usage of a server: %w", err)
		}
	}
	return sum, nil
}

// Keys returns the number of keys on each server, or nothing if f is nil.
func (f *Fleet) Keys(ctx context.Context) ([]int64, error) {
	if f == nil {
		return nil, nil
	}
	keys := make([]int64, len(f.clients))
	for i, client := range f.clients {
		var err error
		if keys[i], err = client.DBSize(ctx).Result(); err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// Close stops the servers and deletes their files.
func (f *Fleet) Close() error {
	if f == nil {
		return nil
	}
	return f.started.Close()
}
