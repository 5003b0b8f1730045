package redisnode

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/upstream"
)

// A scheme is one kind of URL.
type scheme struct {
	// suffix follows "redis" or "rediss" in the URL's scheme.
	suffix string
	// parse gets the URL without that suffix, and without the options replicas and tag. It returns the options for the
	// servers that store the data, and the locator of those servers.
	parse func(u *url.URL) (*redis.Options, locator, error)
	// replicated is true if the URL of a node must have the option replicas, and tagged if it must have the option tag.
	replicated, tagged bool
}

// directScheme is the scheme of redis://, rediss:// and unix://.
var directScheme = scheme{parse: parseDirect}

// lookupSchemes are all other schemes.
var lookupSchemes = []scheme{
	{suffix: "+sentinel", parse: parseSentinel, replicated: true},
	{suffix: "+cluster", parse: parseCluster, replicated: true, tagged: true},
}

// A locator holds the part of a URL that redis.Options has no fields for, such as the addresses of Sentinels.
type locator interface {
	// topology returns the kind of deployment, unless the endpoint adds a Group to a single address.
	topology() explain.Topology
	// name returns the name of e's node, unless the application has chosen one.
	name(e *Endpoint) string
	// newSource returns the source of the server for a node of e, which is valid. It does no I/O.
	newSource(e *Endpoint) *upstream.Source
	// newClient returns an ordinary go-redis client with the settings in opts.
	newClient(opts *redis.Options) redis.UniversalClient
	// address says where such a client connects, without credentials.
	address(opts *redis.Options) string
}

// findScheme returns the scheme with this lower-case name.
func findScheme(name string) (scheme, error) {
	if name == "redis" || name == "rediss" || name == "unix" {
		return directScheme, nil
	}
	known := []string{"redis://", "rediss://", "unix://"}
	for _, s := range lookupSchemes {
		if name == "redis"+s.suffix || name == "rediss"+s.suffix {
			return s, nil
		}
		known = append(known, "redis"+s.suffix+"://")
	}
	last := len(known) - 1
	return scheme{}, fmt.Errorf("redisnode: URL does not start with %s or %s, and is not host:port", strings.Join(known[:last], ", "), known[last])
}

// parseOptions calls s.parse, and refuses the options that send commands to replicas.
func (s scheme) parseOptions(u *url.URL) (*redis.Options, locator, error) {
	opts, l, err := s.parse(u)
	if err != nil {
		return nil, nil, err
	}
	query := u.Query()
	for _, option := range []string{"read_only", "replica_only", "route_by_latency", "route_randomly"} {
		// As in go-redis, the last value counts.
		if values := query[option]; len(values) > 0 {
			if value := values[len(values)-1]; value == "true" || value == "1" {
				return nil, nil, fmt.Errorf("%s=%s sends commands to replicas, but locks and data are kept on the primary: remove it", option, value)
			}
		}
	}
	return opts, l, nil
}

// namesGroup reports whether u is meant as the URL of a replicated group.
func (s scheme) namesGroup(u *url.URL) bool {
	query := u.Query() // Query drops malformed options, which must not turn a group into a single server
	return s.replicated || query.Has("replicas") || query.Has("tag") || mentionsReplicas.MatchString(u.RawQuery)
}

var mentionsReplicas = regexp.MustCompile(`(^|[&;])replicas=`)

// checkGroupSyntax refuses the mistakes in a group's URL that go-redis would accept.
func checkGroupSyntax(u *url.URL) error {
	query, err := url.ParseQuery(u.RawQuery)
	switch {
	case err != nil || u.Fragment != "":
		return errors.New("the options are malformed: separate them with &, and write special characters as %XX")
	case strings.ContainsAny(u.Host+strings.Join(query["addr"], ""), ", "):
		return errors.New("an address contains a comma or a space: write one host:port, and each further one as addr=host:port, " +
			"as in redis+sentinel://a:26379?addr=b:26379&master_name=NAME&replicas=N")
	}
	return nil
}

// directLocator is the locator of a server whose address is in its options.
type directLocator struct{}

func parseDirect(u *url.URL) (*redis.Options, locator, error) {
	opts, err := redis.ParseURL(u.String())
	return opts, directLocator{}, err
}

func (directLocator) topology() explain.Topology { return explain.Single }

func (directLocator) name(e *Endpoint) string { return nodeName(e.Options) }

func (directLocator) newSource(e *Endpoint) *upstream.Source {
	if e.Group != nil && IsSentinel(e.Options) {
		return upstream.BehindSentinelClient(e.Options)
	}
	return upstream.Fixed(e.Options)
}

func (directLocator) newClient(opts *redis.Options) redis.UniversalClient {
	return redis.NewClient(opts)
}

func (directLocator) address(opts *redis.Options) string { return opts.Addr }
