package operator

import (
	"context"
	"crypto/tls"
	"math"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

const (
	// replicaTimeout bounds the requests to the replicas of a group, which may be unreachable for clients.
	replicaTimeout = time.Second
	// maxLag is MAX_LAG of term.lua: the seconds without a sign of life after which a replica is silent.
	maxLag = 3
	// acknowledgementTime is a little longer than the second between two acknowledgements of a replica.
	acknowledgementTime = 1200 * time.Millisecond
)

// A replicaLink is a replica's connection, as the primary lists it in INFO.
type replicaLink struct {
	address        string
	online, silent bool
	// lag is the number of whole seconds since the replica's last sign of life.
	lag int64
	// unacknowledged is true if the primary has written something, and the replica has acknowledged none of it. Redis lists a
	// replica as online while it loads the snapshot.
	unacknowledged bool
}

func parseReplicas(info map[string]string) (links []replicaLink) {
	for i := 0; info["slave"+strconv.Itoa(i)] != ""; i++ {
		replica := attributes(info["slave"+strconv.Itoa(i)])
		lag := number(replica["lag"], math.MaxInt64)
		links = append(links, replicaLink{
			address:        net.JoinHostPort(replica["ip"], replica["port"]),
			online:         replica["state"] == "online",
			silent:         lag > maxLag,
			lag:            lag,
			unacknowledged: replica["offset"] == "0" && info["master_repl_offset"] != "0",
		})
	}
	return links
}

// settledReplicas returns the links in info. While they are ambiguous, it reads them again each time an acknowledgement is due,
// at most four times.
func (s *Server) settledReplicas(ctx context.Context, client *redis.Client, info map[string]string) []replicaLink {
	links := parseReplicas(info)
	for waited := time.Duration(0); areAmbiguous(links, waited); waited += acknowledgementTime {
		if clock.Sleep(ctx, acknowledgementTime) != nil {
			break
		}
		later, err := client.Info(ctx, "replication").Result()
		if err != nil {
			break
		}
		links = parseReplicas(infoFields(later))
	}
	return links
}

// areAmbiguous reports whether links, which were read the time waited after the first reading, could be misjudged. A replica
// that has acknowledged nothing may only have had no time for that. A link that shares its address may be the half-open old link
// of a reconnected replica, until it has either become silent or shown a sign of life after the first reading.
func areAmbiguous(links []replicaLink, waited time.Duration) bool {
	responsive := make(map[string]int)
	for _, l := range links {
		if l.online && !l.silent {
			responsive[l.address]++
		}
	}
	return slices.ContainsFunc(links, func(l replicaLink) bool {
		mayBeNew := l.unacknowledged && waited == 0
		mayBeStale := !l.silent && responsive[l.address] > 1 && l.lag >= int64(waited/time.Second)
		return l.online && (mayBeNew || mayBeStale)
	})
}

// countReplicas records the state of the links in g, and returns the addresses of the online replicas. Like term.lua, it counts
// an address only once, because a replica whose old connection is half open is listed twice.
func countReplicas(links []replicaLink, g *quorum.GroupExamination) (online []string) {
	var responsive, working []string
	for _, l := range links {
		if l.online {
			online = append(online, l.address)
		}
		if l.online && !l.silent {
			responsive = append(responsive, l.address)
		}
		switch {
		case !l.online || l.unacknowledged:
			g.Loading = append(g.Loading, l.address)
		case l.silent:
			g.Silent = append(g.Silent, l.address)
		default:
			working = append(working, l.address)
		}
	}
	g.Silent = slices.DeleteFunc(g.Silent, func(address string) bool { return slices.Contains(responsive, address) })
	online = distinct(online)
	g.Online, g.Working, g.Duplicates = len(online), len(distinct(working)), len(responsive)-len(distinct(responsive))
	return online
}

func distinct(addresses []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(addresses)))
}

// askReplicas records in g what the primary cannot see: whether its replicas have replicas of their own, and those of their
// settings that matter after a failover.
func (s *Server) askReplicas(ctx context.Context, replicas []string, g *quorum.GroupExamination) {
	if !s.Group.Direct {
		g.Unreachable = replicas
		return
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	infos := make([]map[string]string, len(replicas))
	var all sync.WaitGroup
	for i, address := range replicas {
		all.Go(func() {
			s.Group.Ask(s.replicaOptions(address), func(replica *redis.Client) { infos[i] = infoFields(replica.Info(ctx).Val()) })
		})
	}
	all.Wait()
	for i, info := range infos {
		if info["role"] != "slave" || info["connected_slaves"] == "" {
			g.Unreachable = append(g.Unreachable, replicas[i])
			continue
		}
		if info["connected_slaves"] != "0" {
			g.Chained = append(g.Chained, replicas[i])
		}
		if policy := info["maxmemory_policy"]; policy != "" && policy != "noeviction" {
			g.Evicting = append(g.Evicting, replicas[i])
		}
		if info["slave_priority"] == "0" {
			g.Unpromotable = append(g.Unpromotable, replicas[i])
		}
	}
}

// replicaOptions returns the options for the replica that the primary lists at address. Behind a managed endpoint, that
// address belongs to the provider's network, and in the client's network it may be an unrelated machine. So the password is
// sent only if the client would send it there after a failover anyway, as with Sentinel or a Cluster, or if TLS
// verifies the server.
func (s *Server) replicaOptions(address string) *redis.Options {
	o := &s.Options
	opts := &redis.Options{Addr: address, TLSConfig: o.TLSConfig}
	if s.sendsLogin() {
		opts.Username, opts.Password, opts.StreamingCredentialsProvider = o.Username, o.Password, o.StreamingCredentialsProvider
		opts.CredentialsProvider, opts.CredentialsProviderContext = o.CredentialsProvider, o.CredentialsProviderContext
		opts.OnConnect = s.Group.OnConnect
	}
	if s.sendsLogin() || !s.logsIn() {
		opts.DB, opts.ClientName = o.DB, o.ClientName
	}
	return opts
}

// sendsLogin reports whether replicaOptions includes the credentials.
func (s *Server) sendsLogin() bool {
	return s.Group.Sentinel != nil || s.Group.Tag != "" || verifiesName(s.Options.TLSConfig)
}

func verifiesName(c *tls.Config) bool { return c != nil && c.ServerName != "" && !c.InsecureSkipVerify }
