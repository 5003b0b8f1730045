package redisnode

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// An Endpoint says how to reach one node: a single server, or a replicated group.
type Endpoint struct {
	// Options hold the credentials, TLS settings, database and timeouts of the servers that store the locks. They may be
	// changed before NewNode is called. For Sentinel and Cluster, Addr is the first address in the URL.
	Options *redis.Options
	// Group is nil for a single server.
	Group *Group

	// At most one of sentinel and cluster is set. It holds the addresses at which to look for the primary.
	sentinel *redis.FailoverOptions
	cluster  *redis.ClusterOptions
}

// ParseEndpoint parses the URL of a node. It accepts every URL that [ParseURL] does, and these for replicated groups:
//
//	redis://user:password@primary:6379/db?replicas=1
//	redis+sentinel://s1:26379/db?addr=s2:26379&master_name=m&replicas=2&username=user&password=password
//	redis+cluster://user:password@seed:6379?addr=seed2:6379&replicas=1&tag=locks
//
// rediss, rediss+sentinel and rediss+cluster use TLS. replicas and tag are the fields of [Group]; Sentinel and Cluster URLs
// must state replicas. The other options are those of [redis.ParseFailoverURL] and [redis.ParseClusterURL]. As there, the
// credentials before the @ of a Sentinel URL are for the Sentinels. Options that route reads to replicas are refused.
//
// Errors name the broken rule and never contain a password.
func ParseEndpoint(rawURL string) (*Endpoint, error) {
	u, discovery, err := splitURL(rawURL)
	if err != nil {
		return nil, err
	}
	e := new(Endpoint)
	if e.Group, err = cutGroup(u, discovery); err != nil {
		return nil, withoutPassword(err, u)
	}
	switch discovery {
	case "sentinel":
		err = e.parseSentinel(u)
	case "cluster":
		err = e.parseCluster(u)
	default:
		e.Options, err = redis.ParseURL(u.String())
	}
	if err != nil {
		return nil, withoutPassword(err, u)
	}
	return e, nil
}

// cutGroup removes the options replicas and tag from u, and returns the group that they describe, or nil.
func cutGroup(u *url.URL, discovery string) (*Group, error) {
	query := u.Query()
	// Query drops malformed options, which must not turn a group into a single server.
	if discovery == "" && !query.Has("replicas") && !query.Has("tag") && !mentionsReplicas.MatchString(u.RawQuery) {
		return nil, nil // a single server has no group
	}
	if err := checkGroupSyntax(u); err != nil {
		return nil, err
	}
	g := &Group{Tag: query.Get("tag")}
	var err error
	if !query.Has("replicas") {
		err = errors.New("the number of replicas is missing: add replicas=N, the most that the primary ever has")
	} else if g.Replicas, err = strconv.Atoi(query.Get("replicas")); err != nil {
		g.Replicas, err = 0, fmt.Errorf("replicas=%.20q is not a whole number", query.Get("replicas"))
	}
	if err := errors.Join(err, g.validate(discovery == "cluster")); err != nil {
		return nil, err
	}
	query.Del("replicas")
	query.Del("tag")
	u.RawQuery = query.Encode()
	return g, nil
}

var mentionsReplicas = regexp.MustCompile(`(^|[&;])replicas=`)

// checkGroupSyntax refuses the mistakes in a group's URL that go-redis would accept.
func checkGroupSyntax(u *url.URL) error {
	query, err := url.ParseQuery(u.RawQuery)
	switch {
	case err != nil || u.Fragment != "":
		return errors.New("the options are malformed: separate them with &, and write special characters as %XX")
	case len(query["replicas"]) > 1 || len(query["tag"]) > 1:
		return errors.New("replicas and tag may each appear only once: use one URL per node")
	case strings.ContainsAny(u.Host+strings.Join(query["addr"], ""), ", "):
		return errors.New("an address contains a comma or a space: write one host:port, and each further one as addr=host:port")
	}
	return nil
}

var errReadRouting = errors.New("locks are kept on the primary: remove read_only, replica_only, route_by_latency and route_randomly")

func (e *Endpoint) parseSentinel(u *url.URL) error {
	o, err := redis.ParseFailoverURL(u.String())
	switch {
	case err != nil:
		return err
	case o.MasterName == "":
		return errors.New("a Sentinel URL needs the name of the primary: add master_name=NAME")
	case o.ReplicaOnly || o.RouteByLatency || o.RouteRandomly:
		return errReadRouting
	}
	e.sentinel = o
	e.Options = &redis.Options{
		Addr: o.SentinelAddrs[0], DB: o.DB, TLSConfig: o.TLSConfig,
		Username: o.Username, Password: o.Password, AuthEmptyPassword: o.AuthEmptyPassword,
		ClientName: o.ClientName, Protocol: o.Protocol, IdentitySuffix: o.IdentitySuffix, DisableIdentity: o.DisableIdentity,
		DialTimeout: o.DialTimeout, ReadTimeout: o.ReadTimeout, ConnMaxLifetime: o.ConnMaxLifetime, ConnMaxIdleTime: o.ConnMaxIdleTime,
	}
	return nil
}

func (e *Endpoint) parseCluster(u *url.URL) error {
	o, err := redis.ParseClusterURL(u.String())
	switch db := strings.Trim(u.Path, "/"); {
	case err != nil:
		return err
	case db != "" && db != "0":
		return fmt.Errorf("a Cluster has only database 0, not %.20q", db)
	case o.ReadOnly || o.RouteByLatency || o.RouteRandomly:
		return errReadRouting
	}
	e.cluster = o
	e.Options = &redis.Options{
		Addr: o.Addrs[0], TLSConfig: o.TLSConfig,
		Username: o.Username, Password: o.Password, AuthEmptyPassword: o.AuthEmptyPassword,
		ClientName: o.ClientName, Protocol: o.Protocol, IdentitySuffix: o.IdentitySuffix, DisableIdentity: o.DisableIdentity,
		DialTimeout: o.DialTimeout, ReadTimeout: o.ReadTimeout, ConnMaxLifetime: o.ConnMaxLifetime, ConnMaxIdleTime: o.ConnMaxIdleTime,
	}
	return nil
}

// Name returns the name of the endpoint's node. It contains no credentials.
func (e *Endpoint) Name() string {
	name := nodeName(e.Options)
	switch {
	case e.Group != nil && e.Group.Name != "":
		return e.Group.Name
	case e.sentinel != nil:
		return e.sentinel.MasterName + "@" + name
	case e.Group != nil && e.cluster != nil:
		return taggedName(e.Group.Tag, name)
	}
	return name
}

// The default timeouts of the clients that only look for the primary. The timeouts are shorter than those of go-redis, since
// a Sentinel or Cluster node that hangs must not delay a renewal until the lease expires.
const discoveryDialTimeout, discoveryReadTimeout = 2 * time.Second, time.Second

// NewNode returns a node for the endpoint, without doing any I/O. See [New] for clk.
func (e *Endpoint) NewNode(clk clock.Clock) (*Node, error) {
	if e.Group == nil && e.sentinel == nil && e.cluster == nil {
		return New(e.Options, clk)
	}
	if e.Group == nil || e.Options == nil {
		return nil, errors.New("redisnode: the endpoint of a replicated group needs Options and a Group")
	}
	opts, g := *e.Options, *e.Group
	g.Name = e.Name()
	var discovery io.Closer
	switch {
	case e.sentinel != nil:
		client := e.sentinelClient()
		opts.Dialer, discovery = client.Options().Dialer, client
	case e.cluster != nil:
		client := e.clusterClient()
		opts.Dialer, discovery = dial.SlotPrimary(client, g.Tag), client
	}
	n, err := newGroup(&opts, g, e.cluster != nil, clk)
	if err != nil {
		if discovery != nil {
			_ = discovery.Close() // the client has no connection yet, so an error does not matter
		}
		return nil, err
	}
	n.discovery, n.sentinel, n.discoveryDials = discovery, e.sentinel, discovery != nil && e.Options.Dialer == nil
	if e.sentinel != nil {
		n.dialer.OutlastHungSentinel()
	}
	return n, nil
}

// sentinelClient returns a client whose Dialer connects to the primary that the Sentinels name.
func (e *Endpoint) sentinelClient() *redis.Client {
	s, o := e.sentinel, *e.Options
	o.ReadTimeout = max(o.ReadTimeout, 0) // without a limit, a Sentinel that hangs would block Close
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: s.MasterName, SentinelAddrs: s.SentinelAddrs, Dialer: o.Dialer, TLSConfig: o.TLSConfig,
		SentinelUsername: s.SentinelUsername, SentinelPassword: s.SentinelPassword,
		SentinelAuthEmptyPassword: s.SentinelAuthEmptyPassword,
		DialTimeout:               cmp.Or(o.DialTimeout, discoveryDialTimeout), ReadTimeout: cmp.Or(o.ReadTimeout, discoveryReadTimeout),
		Protocol: o.Protocol, ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1, DisableIdentity: true,
	})
}

// clusterClient returns a client that is used only to read the Cluster's map of slots.
func (e *Endpoint) clusterClient() *redis.ClusterClient {
	o := e.Options
	return redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: e.cluster.Addrs, Dialer: o.Dialer, TLSConfig: o.TLSConfig,
		Username: o.Username, Password: o.Password, AuthEmptyPassword: o.AuthEmptyPassword,
		CredentialsProvider: o.CredentialsProvider, CredentialsProviderContext: o.CredentialsProviderContext,
		StreamingCredentialsProvider: o.StreamingCredentialsProvider,
		DialTimeout:                  cmp.Or(o.DialTimeout, discoveryDialTimeout), ReadTimeout: cmp.Or(o.ReadTimeout, discoveryReadTimeout),
		Protocol: o.Protocol, ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}
