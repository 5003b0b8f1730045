package operator

import (
	"context"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
)

// A Group is what the client has declared about a replicated group.
type Group struct {
	Replicas int
	Tag      string
	// Sentinel holds the options of a Sentinel URL, or is nil.
	Sentinel *redis.FailoverOptions
	// Seeds holds the addresses of a Cluster URL.
	Seeds []string
	// OnConnect is the application's function, in which it may log in. It may be nil.
	OnConnect func(context.Context, *redis.Conn) error
	// Ask calls f with a client of the server that opts describes, and closes the client afterwards.
	Ask func(opts *redis.Options, f func(*redis.Client))
	// Direct is true if the client reaches servers without a Dialer of the application, so that it can dial any address.
	Direct bool
}

// termFields are the fields of INFO that term.lua reads, besides the list of replicas.
var termFields = []string{
	"run_id", "uptime_in_seconds", "role", "master_replid", "master_replid2", "sync_full", "sync_partial_ok", "evicted_keys",
}

// examineGroup sets x.Group. client is connected to the primary over socket, and info holds the fields of its INFO.
func (s *Server) examineGroup(
	ctx context.Context, client *redis.Client, socket net.Conn, info map[string]string, x *quorum.Examination,
) {
	g := &quorum.GroupExamination{Declared: s.Group.Replicas, Tag: s.Group.Tag}
	x.Group = g
	online := countReplicas(s.settledReplicas(ctx, client, info), g)
	g.Unprotected = s.looksUpAsDefaultUser()
	if socket != nil {
		g.Primary = socket.RemoteAddr().String()
	}
	g.MissingInfo = slices.DeleteFunc(slices.Clone(termFields), func(field string) bool { return info[field] != "" })
	if x.Replicas > 0 && attributes(info["slave0"])["state"] == "" {
		g.MissingInfo = append(g.MissingInfo, "slave0")
	}
	if err := client.Do(ctx, "WAIT", 0, 1).Err(); err != nil && s.Code(err) != "" {
		x.Refused = append(x.Refused, "WAIT")
	}
	if stored, err := client.HMGet(ctx, s.MetaKey, "replid").Result(); err == nil {
		g.Unused = len(stored) == 1 && stored[0] == nil
	}
	if !slices.Contains(x.Refused, "CONFIG GET") {
		const setting = "min-replicas-to-write"
		g.MinReplicasToWrite = int(number(client.ConfigGet(ctx, setting).Val()[setting], math.MaxInt32))
	}
	s.askReplicas(ctx, online, g)
	if g.Tag != "" {
		s.examineShard(ctx, client, x)
		return
	}
	switch {
	case s.BehindSentinel:
		g.HiddenSentinels = true
	case s.Group.Sentinel != nil:
		g.HiddenSentinels = !s.Group.Direct
	default:
		s.findSentinels(ctx, client, strconv.Itoa(max(g.Declared, x.Replicas)), x)
	}
}

// looksUpAsDefaultUser reports whether the client finds the primary through Sentinels or a Cluster, and is the default user on
// some of these servers. A server without a password accepts that user with any password.
func (s *Server) looksUpAsDefaultUser() bool {
	o := &s.Options
	isDefault := !hasCredentialsProvider(o) && isDefaultUser(o.Username, o.Password)
	if sentinel := s.Group.Sentinel; sentinel != nil {
		return isDefault || isDefaultUser(sentinel.SentinelUsername, sentinel.SentinelPassword)
	}
	return s.Group.Tag != "" && isDefault
}

// isDefaultUser reports whether a client with these credentials is the default user. Without a password, it does not log in.
func isDefaultUser(name, password string) bool {
	return name == "" || name == "default" || password == ""
}

// attributes parses a value of INFO of the form "ip=10.0.0.2,port=6379,state=online".
func attributes(value string) map[string]string {
	found := make(map[string]string)
	for pair := range strings.SplitSeq(value, ",") {
		name, value, _ := strings.Cut(pair, "=")
		found[name] = value
	}
	return found
}
