package operator

import (
	"cmp"
	"context"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
)

// replyTimeout bounds the first request of Examine, so that a server that hangs does not use up the time for all steps.
const replyTimeout = 2 * time.Second

// Examine reads the server's configuration from INFO, and the settings that INFO lacks from CONFIG GET. It also examines
// the replicated group that the server belongs to, whether or not the client has declared that group.
func (s *Server) Examine(ctx context.Context) (quorum.Examination, error) {
	var last net.Conn
	opts := s.Options
	opts.Dialer = func(ctx context.Context, network, addr string) (_ net.Conn, err error) {
		last, err = s.Options.Dialer(ctx, network, addr)
		return last, err
	}
	client := redis.NewClient(&opts)
	defer func() { _ = client.Close() }() // a failure to close does not affect the result
	var x quorum.Examination
	first, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	info, err := client.Info(first).Result()
	switch {
	case err == nil:
		x = parseInfo(info)
		x.OtherDatabases = s.otherDatabases(infoFields(info))
	case s.Code(err) == "NOPERM", strings.Contains(err.Error(), "unknown command"): // INFO is denied, disabled or renamed
		x.Refused = append(x.Refused, "INFO")
	default:
		return x, s.Failure(err)
	}
	if x.IsSentinel {
		x.GroupURLs = s.monitoredURLs(ctx, client, infoFields(info))
		return x, nil
	}
	switch config, err := client.ConfigGet(ctx, "*appendfsync*").Result(); {
	case err == nil:
		x.Fsync, x.LazyRewrites = config["appendfsync"], config["no-appendfsync-on-rewrite"] == "yes"
	case s.Code(err) != "": // not permitted, or unknown: managed services have no CONFIG
		x.Refused = append(x.Refused, "CONFIG GET")
	default:
		return x, s.Failure(err)
	}
	x.NoInfoInScripts = info != "" && s.refusesInfoInScripts(ctx, client)
	socket, isSecure := s.Transport(last)
	s.examineAccess(ctx, client, socket, isSecure, &x)
	if s.Group != nil {
		s.examineGroup(ctx, client, socket, infoFields(info), &x)
	} else {
		s.findUndeclaredGroup(ctx, client, &x)
	}
	return x, nil
}

// refusesInfoInScripts reports whether the server runs scripts, but not one that calls INFO, as Redis Cloud does.
func (s *Server) refusesInfoInScripts(ctx context.Context, client *redis.Client) bool {
	err := client.Eval(ctx, "redis.call('INFO', 'server') return 1", nil).Err()
	return err != nil && s.Code(err) == "ERR" && client.Eval(ctx, "return 1", nil).Err() == nil
}

// RunID returns the run_id of the server's process.
func (s *Server) RunID(ctx context.Context) (string, error) {
	client, closeClient := s.cancelableClient(ctx)
	defer closeClient()
	info, err := client.Info(ctx, "server").Result()
	if err != nil {
		return "", s.Failure(cmp.Or(ctx.Err(), err))
	}
	return infoFields(info)["run_id"], nil
}

// infoFields parses the reply to INFO.
func infoFields(text string) map[string]string {
	fields := make(map[string]string)
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

// parseInfo returns what the reply to INFO says. Missing or malformed fields stay zero.
func parseInfo(text string) quorum.Examination {
	fields := infoFields(text)
	x := quorum.Examination{
		Product:    "redis",
		Version:    fields["redis_version"],
		RunID:      fields["run_id"],
		Uptime:     time.Duration(number(fields["uptime_in_seconds"], int64(math.MaxInt64/time.Second))) * time.Second,
		Role:       fields["role"],
		Replicas:   int(number(fields["connected_slaves"], math.MaxInt32)),
		Cluster:    fields["cluster_enabled"] == "1" || fields["redis_mode"] == "cluster",
		Policy:     fields["maxmemory_policy"],
		MaxMemory:  number(fields["maxmemory"], math.MaxInt64),
		Used:       number(fields["used_memory"], math.MaxInt64),
		Evicted:    number(fields["evicted_keys"], math.MaxInt64),
		AppendOnly: fields["aof_enabled"] == "1",
		IsSentinel: fields["redis_mode"] == "sentinel" || fields["server_mode"] == "sentinel",
	}
	for _, field := range []string{"connected_slaves", "maxmemory_policy", "aof_enabled"} {
		if fields[field] == "" {
			x.Unreported = append(x.Unreported, field)
		}
	}
	if name := fields["server_name"]; name != "" {
		x.Product = name
		if own := fields[name+"_version"]; own != "" { // Valkey's redis_version is only the Redis version that it is compatible with
			x.Version = own
		}
	}
	return x
}

// number parses an integer in the range [0, most]. It returns 0 for anything else.
func number(text string, most int64) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > most {
		return 0
	}
	return n
}

// examineAccess checks how well the server is protected from other clients, using the open connection of client and a
// second, anonymous connection. Fields of x that it cannot determine stay false.
func (s *Server) examineAccess(ctx context.Context, client *redis.Client, socket net.Conn, isSecure bool, x *quorum.Examination) {
	if _, overTCP := socket.(*net.TCPConn); !overTCP {
		return // a Unix socket, or a custom Dialer that may do its own encryption
	}
	x.NoLogin = s.AcceptsAnonymous(ctx)
	x.PlainLogin = !isSecure && !x.NoLogin && s.logsIn()
	x.Exposed = !isLoopback(socket.RemoteAddr().String()) || acceptsRemoteClients(ctx, client, x.NoLogin)
}

// logsIn reports whether connections send a password.
func (s *Server) logsIn() bool { return s.Options.Password != "" || hasCredentialsProvider(&s.Options) }

func hasCredentialsProvider(o *redis.Options) bool {
	return o.CredentialsProvider != nil || o.CredentialsProviderContext != nil || o.StreamingCredentialsProvider != nil
}

// acceptsRemoteClients reports whether the server's settings admit clients from other machines. A server without a password
// (noLogin) admits none while it is in protected mode.
func acceptsRemoteClients(ctx context.Context, client *redis.Client, noLogin bool) bool {
	bound, err := client.ConfigGet(ctx, "bind").Result()
	if err != nil {
		return false
	}
	if noLogin && client.ConfigGet(ctx, "protected-mode").Val()["protected-mode"] != "no" {
		return false
	}
	addresses := strings.Fields(bound["bind"])
	for _, address := range addresses {
		if !isLoopback(strings.TrimPrefix(address, "-")) { // a leading dash marks a bind address as optional
			return true
		}
	}
	return len(addresses) == 0 // before Redis 7, an empty list means all interfaces
}

// isLoopback reports whether an address, with or without a port, is a loopback IP address.
func isLoopback(address string) bool {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	ip := net.ParseIP(address)
	return ip != nil && ip.IsLoopback()
}
