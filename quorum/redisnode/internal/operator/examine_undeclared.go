package operator

import (
	"context"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

const (
	// helloChannel is the channel on which Sentinels announce themselves to each other, on every server that they monitor.
	helloChannel = "__sentinel__:hello"
	// helloTime is how long to listen on helloChannel. Each Sentinel publishes every two seconds.
	helloTime = 3 * time.Second
	// suggestedTag is the hash tag in the URL that is suggested for a Cluster.
	suggestedTag = "locks"
	// maxExtraSeeds limits the addr options in the URL that is suggested for a Cluster.
	maxExtraSeeds = 2
)

// findUndeclaredGroup sets x.Watched and x.GroupURLs for a node that is declared as a single server. It ignores errors,
// because a Redis user that only takes locks need not be allowed to run these commands.
func (s *Server) findUndeclaredGroup(ctx context.Context, client *redis.Client, x *quorum.Examination) {
	if x.Cluster {
		x.GroupURLs = []string{s.URL("cluster", clusterQuery(parseClusterNodes(client.ClusterNodes(ctx).Val())))}
		return
	}
	replicas := strconv.Itoa(x.Replicas)
	if x.Role != "master" {
		replicas = "N"
	}
	s.findSentinels(ctx, client, replicas, x)
	if !x.Watched && x.Role == "master" && x.Replicas > 0 {
		x.GroupURLs = []string{s.URL("", "replicas="+replicas)}
	}
}

// findSentinels sets x.Watched and x.GroupURLs if Sentinels monitor the server. replicas is the number for the URL.
func (s *Server) findSentinels(ctx context.Context, client *redis.Client, replicas string, x *quorum.Examination) {
	replicates := x.Role != "master" || x.Replicas > 0
	switch sentinels, known := countSentinels(ctx, client, replicates); {
	case sentinels > 0:
		name, addresses := listenForSentinels(ctx, client, int(sentinels))
		x.Watched, x.GroupURLs = true, []string{s.watchedURL(name, addresses, replicas)}
	case !known && replicates && x.Role != "":
		x.Refused = append(x.Refused, "PUBSUB NUMSUB")
	}
}

// countSentinels returns the number of Sentinels that monitor the server, and false if the user may not ask. It first checks the
// permission, so that a routine check leaves no denial in the ACL LOG. Servers before Redis 7 cannot check that, and are asked
// only if they take part in replication.
func countSentinels(ctx context.Context, client *redis.Client, replicates bool) (sentinels int64, known bool) {
	const mayAsk = "return redis.acl_check_cmd and (redis.acl_check_cmd('PUBSUB', 'NUMSUB') and 1 or 0)" // nil before Redis 7
	if allowed, err := client.Eval(ctx, mayAsk, nil).Bool(); !allowed && (err == nil || !replicates) {
		return 0, false
	}
	subscribers, err := client.PubSubNumSub(ctx, helloChannel).Result()
	return subscribers[helloChannel], err == nil
}

// clusterQuery returns the options of a Cluster URL: further seeds, and the replicas of the shard that has suggestedTag.
func clusterQuery(members []clusterMember) string {
	var seeds []string
	replicas := "N"
	for _, m := range members {
		if len(m.slots) > 0 && !slices.Contains(m.flags, "myself") {
			seeds = append(seeds, m.address)
		}
		if m.serves(lookup.Slot(suggestedTag)) {
			others := slices.DeleteFunc(slices.Clone(members), func(r clusterMember) bool { return r.primary != m.id })
			replicas = strconv.Itoa(len(others))
		}
	}
	slices.Sort(seeds)
	return addrOptions(seeds[:min(len(seeds), maxExtraSeeds)]) + "replicas=" + replicas + "&tag=" + suggestedTag
}

// listenForSentinels returns the name under which Sentinels monitor the server, and their sorted addresses. It returns when
// it has heard from want Sentinels, or after helloTime.
func listenForSentinels(ctx context.Context, client *redis.Client, want int) (name string, addresses []string) {
	ctx, cancel := context.WithTimeout(ctx, helloTime)
	defer cancel()
	hellos := client.Subscribe(ctx, helloChannel)
	defer func() { _ = hellos.Close() }() // a failure to close does not affect the result
	heard := make(map[string]bool)
	for len(heard) < want && ctx.Err() == nil {
		hello, err := hellos.ReceiveMessage(ctx)
		if err != nil {
			break
		}
		// The fields are the Sentinel's IP, port, run ID and epoch, and the primary's name, IP, port and epoch.
		if f := strings.Split(hello.Payload, ","); len(f) == 8 && validAddress.MatchString(net.JoinHostPort(f[0], f[1])) {
			name, heard[net.JoinHostPort(f[0], f[1])] = f[4], true
		}
	}
	return name, slices.Sorted(maps.Keys(heard))
}

// watchedURL returns the URL of the Sentinels at addresses, or one with placeholders if there are none.
func (s *Server) watchedURL(name string, addresses []string, replicas string) string {
	if len(addresses) == 0 {
		name, addresses = "NAME", []string{"SENTINEL:26379"}
	}
	u := url.URL{Scheme: "redis+sentinel", Host: addresses[0], RawQuery: sentinelQuery(name, addresses[1:], replicas)}
	if s.Options.TLSConfig != nil {
		u.Scheme = "rediss+sentinel"
	}
	if s.Options.DB != 0 {
		u.Path = "/" + strconv.Itoa(s.Options.DB)
	}
	return u.String()
}

// monitoredURLs returns a URL for each primary that a Sentinel monitors. info holds the fields of the Sentinel's INFO.
func (s *Server) monitoredURLs(ctx context.Context, client *redis.Client, info map[string]string) (urls []string) {
	for i := 0; info["master"+strconv.Itoa(i)] != ""; i++ {
		primary := attributes(info["master"+strconv.Itoa(i)])
		peers := redis.NewMapStringStringSliceCmd(ctx, "SENTINEL", "SENTINELS", primary["name"])
		_ = client.Process(ctx, peers) // after an error, the URL names only this Sentinel
		var others []string
		for _, peer := range peers.Val() {
			others = append(others, net.JoinHostPort(peer["ip"], peer["port"]))
		}
		slices.Sort(others)
		urls = append(urls, s.URL("sentinel", sentinelQuery(primary["name"], others, primary["slaves"])))
	}
	if len(urls) == 0 {
		return []string{s.URL("sentinel", sentinelQuery("NAME", nil, "N"))}
	}
	return urls
}

func sentinelQuery(name string, others []string, replicas string) string {
	return addrOptions(others) + "master_name=" + url.QueryEscape(name) + "&replicas=" + url.QueryEscape(replicas)
}

// validAddress matches a host and port that need no escaping in a URL or on a terminal.
var validAddress = regexp.MustCompile(`^([\w.-]+|\[[\da-fA-F:.]+\]):\d+$`)

// addrOptions returns "addr=ADDRESS&" for each valid address.
func addrOptions(addresses []string) string {
	var options strings.Builder
	for _, address := range addresses {
		if validAddress.MatchString(address) {
			options.WriteString("addr=" + address + "&")
		}
	}
	return options.String()
}
