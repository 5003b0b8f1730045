package redisnode

import (
	"errors"
	"net/url"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/operator"
)

// IsSentinel reports whether opts are the options of a client from [redis.NewFailoverClient].
func IsSentinel(opts *redis.Options) bool { return opts.Addr == "FailoverClient" }

// sentinel is the topology of a group whose primary the application's Sentinel client finds. The Dialer in the options of
// that client does the lookup.
type sentinel struct{ *group }

func (s sentinel) newDialer(opts *redis.Options) *dial.Dialer {
	d := s.group.newDialer(opts)
	d.OutlastHungSentinel()
	return d
}

// sentinelFromURL is the topology of a group whose primary the Sentinels of a URL name.
type sentinelFromURL struct {
	*group
	sentinels sentinelLocator
	// client only looks for the primary.
	client *redis.Client
}

func (s *sentinelFromURL) name(opts *redis.Options) string {
	return s.nameOr(s.sentinels.parsed.MasterName + "@" + nodeName(opts))
}

func (s *sentinelFromURL) newDialer(opts *redis.Options) *dial.Dialer {
	lookup := lookupOptions(opts)
	if lookup.ReadTimeout < 0 {
		lookup.ReadTimeout = lookupReadTimeout // without a limit, a Sentinel that hangs would block Close
	}
	s.client = redis.NewFailoverClient(withOptions(s.sentinels.parsed, lookup))
	d := s.dialThrough(s.client.Options().Dialer, opts)
	d.OutlastHungSentinel()
	return d
}

func (s *sentinelFromURL) close() {
	_ = s.client.Close() // the client has written nothing, so an error does not matter
}

func (s *sentinelFromURL) diagnose(err error, d diagnosis) diagnosis {
	if d = s.group.diagnose(err, d); d.code == "NOAUTH" || d.code == "WRONGPASS" {
		d.advice = "in a Sentinel URL, the password before the @ is for the Sentinels, and the options username= and " +
			"password= are for the primary"
	}
	return d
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
	o, err := redis.ParseFailoverURL(u.String())
	switch {
	case err != nil:
		return nil, nil, err
	case o.MasterName == "":
		return nil, nil, errors.New("a Sentinel URL needs the name of the primary: add master_name=NAME")
	}
	return withOptions(&redis.Options{Addr: o.SentinelAddrs[0]}, o), sentinelLocator{o}, nil
}

func (l sentinelLocator) topology(e *Endpoint) topology {
	return &sentinelFromURL{group: newGroup(e.Group), sentinels: l}
}

func (l sentinelLocator) newClient(opts *redis.Options) redis.UniversalClient {
	return redis.NewFailoverClient(withOptions(l.parsed, opts))
}

func (l sentinelLocator) address(*redis.Options) string {
	return "sentinel " + l.parsed.MasterName + " at " + strings.Join(l.parsed.SentinelAddrs, ", ")
}
