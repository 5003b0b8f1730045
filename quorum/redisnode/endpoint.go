package redisnode

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
)

// An Endpoint says how to reach one node: a single server, or a replicated group.
type Endpoint struct {
	// Options hold the credentials, TLS settings, database and timeouts of the servers that store the locks. They may be
	// changed before NewNode is called. For Sentinel and Cluster, Addr is the first address in the URL.
	Options *redis.Options
	// Group is nil for a single server.
	Group *Group

	// locator is nil unless the endpoint comes from a URL.
	locator locator
	// hasEmptyHost is true if the URL has no host, for which go-redis uses localhost.
	hasEmptyHost bool
}

// ParseEndpoint parses the URL of a node. It accepts every URL that [ParseURL] does, and these for replicated groups:
//
//	redis://user:password@primary:6379/db?replicas=1
//	redis+sentinel://s1:26379/db?addr=s2:26379&master_name=m&replicas=2&username=user&password=password
//	redis+cluster://user:password@seed:6379?addr=seed2:6379&replicas=1&tag=locks
//
// rediss, rediss+sentinel and rediss+cluster use TLS. replicas and tag are the fields of [Group]; Sentinel and Cluster URLs
// must state replicas. The other options are those of [redis.ParseFailoverURL] and [redis.ParseClusterURL]. As there, the
// credentials before the @ of a Sentinel URL are for the Sentinels. Options that route reads to replicas are refused. In both
// kinds of URL, tls_verify_node_host=true checks each server's certificate against that server's own name.
//
// Errors name the broken rule and never contain a password.
func ParseEndpoint(rawURL string) (*Endpoint, error) {
	u, s, err := splitURL(rawURL)
	if err != nil {
		return nil, err
	}
	e := &Endpoint{hasEmptyHost: u.Hostname() == "" && u.Scheme != "unix"}
	if e.Group, err = cutGroup(u, s); err == nil {
		e.Options, e.locator, err = s.parseOptions(u)
	}
	if err != nil {
		return nil, withoutPassword(err, u)
	}
	return e, nil
}

// cutGroup removes the options replicas and tag from u, and returns the group that they describe, or nil.
func cutGroup(u *url.URL, s scheme) (*Group, error) {
	query := u.Query()
	if !s.namesGroup(u) {
		return nil, nil // a single server has no group
	}
	if err := checkGroupSyntax(u); err != nil {
		return nil, err
	}
	if len(query["replicas"]) > 1 || len(query["tag"]) > 1 {
		return nil, errors.New("replicas and tag may each appear only once: use one URL per node")
	}
	g := &Group{Tag: query.Get("tag")}
	var err error
	if !query.Has("replicas") {
		err = errors.New("the number of replicas is missing: add replicas=N, the most that the primary ever has")
	} else if g.Replicas, err = strconv.Atoi(query.Get("replicas")); err != nil {
		g.Replicas, err = 0, fmt.Errorf("replicas=%.20q is not a whole number", query.Get("replicas"))
	}
	if err := errors.Join(err, g.validate(s.tagged)); err != nil {
		return nil, err
	}
	query.Del("replicas")
	query.Del("tag")
	u.RawQuery = query.Encode()
	return g, nil
}

// Name returns the name of the endpoint's node. It contains no credentials.
func (e *Endpoint) Name() string { return cmp.Or(e.declared().Name, e.locatorOrDirect().name(e)) }

// NewNode returns a node for the endpoint, without doing any I/O. See [New] for clk.
func (e *Endpoint) NewNode(clk clock.Clock) (*Node, error) {
	topology := e.topology()
	if topology != explain.Single && (e.Group == nil || e.Options == nil) {
		return nil, errors.New("redisnode: the endpoint of a replicated group needs Options and a Group")
	}
	if err := errors.Join(e.declared().validate(topology == explain.Cluster), validate(e.Options, clk)); err != nil {
		return nil, fmt.Errorf("redisnode: %w", err)
	}
	return newNode(e, clk), nil
}

func (e *Endpoint) locatorOrDirect() locator { return cmp.Or[locator](e.locator, directLocator{}) }

// declared returns a copy of the endpoint's Group, or the zero Group.
func (e *Endpoint) declared() Group { return *cmp.Or(e.Group, new(Group)) }

// topology returns the kind of deployment. An endpoint with a Group is never a single server, which would not wait for replicas.
func (e *Endpoint) topology() explain.Topology {
	if t := e.locatorOrDirect().topology(); t != explain.Single || e.Group == nil {
		return t
	}
	return explain.Group
}

// lacksCredentials reports whether the node looks up its primary, and has no fixed means to prove to any server who it is.
func (e *Endpoint) lacksCredentials() bool {
	o, locator := e.Options, e.locatorOrDirect()
	if l, is := locator.(sentinelLocator); is && l.parsed.SentinelPassword != "" {
		return false
	}
	hasCertificate := o.TLSConfig != nil && (len(o.TLSConfig.Certificates) > 0 || o.TLSConfig.GetClientCertificate != nil)
	mayLogIn := o.Password != "" || o.OnConnect != nil || o.Dialer != nil || hasCertificate
	return !mayLogIn && (e.topology() == explain.Sentinel || e.topology() == explain.Cluster)
}
