package redisnode

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/upstream"
)

// IsSentinel reports whether opts are the options of a client from [redis.NewFailoverClient].
func IsSentinel(opts *redis.Options) bool { return opts.Addr == "FailoverClient" }

// A sentinelLocator holds the Sentinels' addresses and credentials, and the name of the primary.
type sentinelLocator struct{ parsed *redis.FailoverOptions }

// parseSentinel parses a redis+sentinel:// URL.
func parseSentinel(u *url.URL) (*redis.Options, locator, error) {
	verifiesEachHost, err := cutVerifyNodeHost(u)
	if err != nil {
		return nil, nil, err
	}
	o, err := redis.ParseFailoverURL(u.String())
	switch {
	case err != nil:
		return nil, nil, err
	case o.MasterName == "":
		return nil, nil, errors.New("a Sentinel URL needs the name of the primary: add master_name=NAME")
	case verifiesEachHost && o.TLSConfig != nil:
		o.TLSConfig.ServerName = "" // each connection then verifies the host that it has dialed
	}
	return conn.WithOptions(&redis.Options{Addr: o.SentinelAddrs[0]}, o), sentinelLocator{o}, nil
}

// cutVerifyNodeHost removes the option tls_verify_node_host from u, and returns its value. go-redis knows the option only in
// Cluster URLs.
func cutVerifyNodeHost(u *url.URL) (bool, error) {
	const option = "tls_verify_node_host"
	query := u.Query()
	values := query[option]
	if len(values) == 0 {
		return false, nil
	}
	value := values[len(values)-1] // as in go-redis, the last value counts
	on, err := strconv.ParseBool(value)
	if err != nil {
		return false, fmt.Errorf("%s=%.20q is neither true nor false", option, value)
	}
	query.Del(option)
	u.RawQuery = query.Encode()
	return on, nil
}

func (l sentinelLocator) address(*redis.Options) string {
	return "sentinel " + l.parsed.MasterName + " at " + strings.Join(l.parsed.SentinelAddrs, ", ")
}

func (sentinelLocator) topology() explain.Topology { return explain.Sentinel }

func (l sentinelLocator) name(e *Endpoint) string {
	return l.parsed.MasterName + "@" + nodeName(e.Options)
}

func (l sentinelLocator) newSource(e *Endpoint) *upstream.Source {
	return upstream.UnderSentinel(l.parsed, e.Options)
}

func (l sentinelLocator) newClient(opts *redis.Options) redis.UniversalClient {
	return upstream.NewSentinelClient(l.parsed, opts)
}
