package operator

import (
	"context"
	"crypto/tls"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/quorum"
)

// A Group is what the client has declared about a replicated group.
type Group struct {
	Replicas int
	Tag      string
	// Sentinel holds the options of a Sentinel URL, or is nil.
	Sentinel *redis.FailoverOptions
	// Ask calls f with a client of the server that opts describes, and closes the client afterwards.
	Ask func(opts *redis.Options, f func(*redis.Client))
	// Direct is true if the client reaches servers without a Dialer of the application, so that it can dial any address.
	Direct bool
}

// termFields are the fields of INFO that term.lua reads, besides the list of replicas.
var termFields = []string{
	"run_id", "uptime_in_seconds", "role", "master_replid", "master_replid2", "sync_full", "sync_partial_ok", "evicted_keys",
}

// otherServerTimeout bounds the requests to the replicas and Sentinels of a group. Those servers may be unreachable for
// clients.
const otherServerTimeout = time.Second

// examineGroup sets x.Group. client is connected to the primary over socket, and info holds the fields of its INFO.
func (s *Server) examineGroup(
	ctx context.Context, client *redis.Client, socket net.Conn, info map[string]string, x *quorum.Examination,
) {
	replicas := onlineReplicas(info)
	g := &quorum.GroupExamination{Declared: s.Group.Replicas, Online: len(replicas), Tag: s.Group.Tag}
	x.Group = g
	sentinel := s.Group.Sentinel
	g.Unprotected = (sentinel != nil || g.Tag != "") && !s.logsIn() || sentinel != nil && sentinel.SentinelPassword == ""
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
	if g.Tag != "" {
		s.examineShard(ctx, client, x) // a Cluster does not allow chained replicas
		return
	}
	ctx, cancel := context.WithTimeout(ctx, otherServerTimeout)
	defer cancel()
	var sentinels errgroup.Group
	sentinels.Go(func() error {
		g.FailureTimeout = s.sentinelTimeout(ctx)
		return nil
	})
	g.Chained, g.Unreachable = s.findChains(ctx, replicas)
	_ = sentinels.Wait() // the goroutine returns no error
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

// onlineReplicas returns the addresses of the online replicas. Like term.lua, it counts an address only once.
func onlineReplicas(info map[string]string) (addresses []string) {
	for i := 0; info["slave"+strconv.Itoa(i)] != ""; i++ {
		replica := attributes(info["slave"+strconv.Itoa(i)])
		if address := net.JoinHostPort(replica["ip"], replica["port"]); replica["state"] == "online" && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// findChains asks each replica whether it has replicas of its own, which the primary cannot see.
func (s *Server) findChains(ctx context.Context, replicas []string) (chained, unreachable []string) {
	if !s.Group.Direct {
		return nil, replicas
	}
	counts := make([]string, len(replicas))
	var all errgroup.Group
	for i, address := range replicas {
		all.Go(func() error {
			s.Group.Ask(s.replicaOptions(address), func(replica *redis.Client) {
				if info := infoFields(replica.Info(ctx, "replication").Val()); info["role"] == "slave" {
					counts[i] = info["connected_slaves"]
				}
			})
			return nil
		})
	}
	_ = all.Wait() // the goroutines return no errors
	for i, count := range counts {
		if count == "" {
			unreachable = append(unreachable, replicas[i])
		} else if count != "0" {
			chained = append(chained, replicas[i])
		}
	}
	return chained, unreachable
}

// replicaOptions returns the options for the replica that the primary lists at address. Behind a managed endpoint, that
// address belongs to the provider's network, and in the client's network it may be an unrelated machine. So the password is
// sent only if the client would send it there after a failover anyway, as with Sentinel, or if TLS verifies the server.
func (s *Server) replicaOptions(address string) *redis.Options {
	o := &s.Options
	opts := &redis.Options{Addr: address, TLSConfig: o.TLSConfig}
	if s.Group.Sentinel != nil || verifiesName(o.TLSConfig) {
		opts.Username, opts.Password = o.Username, o.Password
	}
	return opts
}

func verifiesName(c *tls.Config) bool { return c != nil && c.ServerName != "" && !c.InsecureSkipVerify }

// sentinelTimeout returns the longest down-after-milliseconds that a Sentinel of the URL reports, or 0.
func (s *Server) sentinelTimeout(ctx context.Context) time.Duration {
	f := s.Group.Sentinel
	if f == nil || !s.Group.Direct {
		return 0
	}
	timeouts := make([]time.Duration, len(f.SentinelAddrs))
	var all errgroup.Group
	for i, address := range f.SentinelAddrs {
		opts := &redis.Options{Addr: address, Username: f.SentinelUsername, Password: f.SentinelPassword, TLSConfig: s.Options.TLSConfig}
		all.Go(func() error {
			s.Group.Ask(opts, func(sentinel *redis.Client) {
				master := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", f.MasterName)
				_ = sentinel.Process(ctx, master) // after an error, the timeout stays unknown
				timeouts[i] = duration(number(master.Val()["down-after-milliseconds"], math.MaxInt64))
			})
			return nil
		})
	}
	_ = all.Wait() // the goroutines return no errors
	return slices.Max(timeouts)
}
