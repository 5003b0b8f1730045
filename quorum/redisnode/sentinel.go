package redisnode

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/operator"
)

// IsSentinel reports whether opts are the options of a client from [redis.NewFailoverClient].
func IsSentinel(opts *redis.Options) bool { return opts.Addr == "FailoverClient" }

// sentinel is the topology of a group whose primary the application's Sentinel client finds. The Dialer in the options of
// that client does the lookup. The client does not reveal its Sentinels, so the rule of package lookup cannot be applied.
type sentinel struct{ *group }

func (s sentinel) newDialer(opts *redis.Options) *dial.Dialer {
	d := s.group.newDialer(opts)
	d.ExplainErrors(explain.SentinelClient)
	d.OutlastHungSentinel()
	return d
}

// sentinelFromURL is the topology of a group whose primary the Sentinels of a URL name.
type sentinelFromURL struct {
	located
	sentinels sentinelLocator
}

func (s *sentinelFromURL) name(opts *redis.Options) string {
	return s.nameOr(s.sentinels.parsed.MasterName + "@" + nodeName(opts))
}

func (s *sentinelFromURL) newDialer(opts *redis.Options) *dial.Dialer {
	config, informants := s.sentinels.lookupConfig(opts)
	return s.findWith(config, informants, opts)
}

// identify checks a primary that no Sentinel has named. Any other has to be taken on the word of the Sentinels.
func (*sentinelFromURL) identify(ctx context.Context, cn *redis.Conn, target *lookup.Candidate) error {
	if target.RunID == "" {
		return nil
	}
	runID, err := conn.ReadRunID(ctx, cn)
	if err == nil && runID != target.RunID {
		return lookup.ErrForeign
	}
	return err
}

func (s *sentinelFromURL) handshake(ctx context.Context, n *Node, l *link, cn *redis.Conn) error {
	runID, err := conn.ReadRunID(ctx, cn)
	if err != nil && !explain.FromServer(err) { // term.lua meets any error reply too, and explains it
		return err
	}
	return s.checkPrimary(ctx, n, l, cn, runID)
}

func (s *sentinelFromURL) describe(n *Node, server *operator.Server) {
	s.group.describe(n, server)
	server.Group.Sentinel = s.sentinels.parsed
}

func (s *sentinelFromURL) addToURL(u *url.URL, query url.Values) {
	s.group.addToURL(u, query)
	o := s.sentinels.parsed
	u.Scheme, u.Host, query["addr"] = u.Scheme+"+sentinel", o.SentinelAddrs[0], o.SentinelAddrs[1:]
	query.Set("master_name", o.MasterName)
}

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

// lookupConfig returns the lookup for a client with these options, and the informants that it uses.
func (l sentinelLocator) lookupConfig(opts *redis.Options) (lookup.Config, *informants) {
	o := l.parsed
	i := newInformants(&redis.Options{
		Dialer: opts.Dialer, TLSConfig: opts.TLSConfig, DialTimeout: opts.DialTimeout, ReadTimeout: opts.ReadTimeout,
		Username: o.SentinelUsername, Password: o.SentinelPassword, AuthEmptyPassword: o.SentinelAuthEmptyPassword,
	})
	sentinels := &lookup.Sentinels{MasterName: o.MasterName}
	ask := func(ctx context.Context, addr string) (lookup.Reply, error) { return i.ask(ctx, addr, sentinels.Ask) }
	return lookup.Config{Listed: o.SentinelAddrs, Kind: "Sentinel", Ask: ask, AskTimeout: i.timeout}, i
}

func (l sentinelLocator) topology(e *Endpoint) topology {
	return &sentinelFromURL{located: located{group: newGroup(e.Group)}, sentinels: l}
}

func (l sentinelLocator) address(*redis.Options) string {
	return "sentinel " + l.parsed.MasterName + " at " + strings.Join(l.parsed.SentinelAddrs, ", ")
}

func (s *sentinelFromURL) kind() (explain.Topology, int) {
	return explain.Sentinel, s.declared.Replicas
}
