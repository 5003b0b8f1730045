package connect

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A DataNode is a client of the Redis deployment that stores cached values and tasks.
type DataNode struct {
	Client  redis.UniversalClient
	Address string
	// Timeout is the time limit for one command.
	Timeout time.Duration
}

// spareConnections is the number of connections to the data server that are reserved for non-blocking commands.
const spareConnections = 64

const (
	// dataTimeout is how long the data server may take for a command, unless its URL sets a timeout.
	dataTimeout = 2 * time.Second
	// dataRetries is how many times the client library retries a command or a connection.
	dataRetries = 1
)

// commandTimeout converts the client's read timeout into the time limit for one command. A read timeout of zero or less
// means no limit, and becomes an hour.
func commandTimeout(read time.Duration) time.Duration {
	if read <= 0 {
		return time.Hour
	}
	return read
}

// setTimeouts fills in the unset timeouts and dial retries. The defaults are lower than those of go-redis, because callers
// need to learn quickly that the cache is down.
func setTimeouts(dial, read *time.Duration, dials *int) {
	*dial, *read, *dials = cmp.Or(*dial, dataTimeout), cmp.Or(*read, dataTimeout), cmp.Or(*dials, dataRetries)
}

// NewStandalone returns a client of a single Redis server. blocked is the number of blocking commands that may wait at the
// same time. The pool has one connection for each of them, plus spareConnections.
func NewStandalone(opts *redis.Options, blocked int) DataNode {
	opts.PoolSize = blocked + spareConnections
	opts.ContextTimeoutEnabled = true
	opts.Protocol = 2           // with RESP2, the replies that the gateway forwards do not depend on the server's version
	opts.DisableIdentity = true // CLIENT SETINFO would need a permission of its own, or leave a denial in the ACL LOG
	setTimeouts(&opts.DialTimeout, &opts.ReadTimeout, &opts.DialerRetries)
	opts.MaxRetries = cmp.Or(opts.MaxRetries, dataRetries)
	return DataNode{redis.NewClient(opts), opts.Addr, commandTimeout(opts.ReadTimeout)}
}

// OpenData returns a client of the data server. blocked is the number of blocking commands that may wait at the same time.
// OpenData does not connect, and its errors contain no password. It ignores the options replicas and tag, so that the URL of
// a lock node can be used.
func OpenData(url string, blocked int, certificates NodesTLS) (DataNode, error) {
	url = withoutGroupOptions(url)
	scheme, rest, _ := strings.Cut(url, "://")
	kind, variant, _ := strings.Cut(scheme, "+")
	switch variant {
	case "":
		opts, err := redisnode.ParseURL(url)
		if err != nil {
			return DataNode{}, err
		}
		if err := certificates.addTo(opts.TLSConfig); err != nil {
			return DataNode{}, err
		}
		return NewStandalone(opts, blocked), nil
	case "sentinel":
		opts, err := redis.ParseFailoverURL(kind + "://" + rest)
		switch {
		case err != nil:
			return DataNode{}, errDataURL
		case opts.MasterName == "":
			return DataNode{}, errors.New("a Sentinel URL needs the name of the master: add ?master_name=")
		}
		if err := certificates.addTo(opts.TLSConfig); err != nil {
			return DataNode{}, err
		}
		opts.PoolSize, opts.ContextTimeoutEnabled, opts.Protocol, opts.DisableIdentity = blocked+spareConnections, true, 2, true
		setTimeouts(&opts.DialTimeout, &opts.ReadTimeout, &opts.DialerRetries)
		opts.MaxRetries = cmp.Or(opts.MaxRetries, dataRetries)
		name := "sentinel " + opts.MasterName + " at " + strings.Join(opts.SentinelAddrs, ", ")
		return DataNode{redis.NewFailoverClient(opts), name, commandTimeout(opts.ReadTimeout)}, nil
	case "cluster":
		opts, err := redis.ParseClusterURL(kind + "://" + rest)
		if err != nil {
			return DataNode{}, errDataURL
		}
		if err := certificates.addTo(opts.TLSConfig); err != nil {
			return DataNode{}, err
		}
		opts.PoolSize, opts.ContextTimeoutEnabled, opts.Protocol, opts.DisableIdentity = blocked+spareConnections, true, 2, true
		setTimeouts(&opts.DialTimeout, &opts.ReadTimeout, &opts.DialerRetries)
		return DataNode{redis.NewClusterClient(opts), "cluster at " + strings.Join(opts.Addrs, ", "), commandTimeout(opts.ReadTimeout)}, nil
	}
	return DataNode{}, errDataURL
}

// withoutGroupOptions removes the options replicas and tag from url. It does not parse url, which may be invalid.
func withoutGroupOptions(url string) string {
	base, query, _ := strings.Cut(url, "?")
	options := slices.DeleteFunc(strings.Split(query, "&"), func(option string) bool {
		// An "option" that contains @ is really the end of an unescaped password. Keep it, so that the URL is refused.
		return (strings.HasPrefix(option, "replicas=") || strings.HasPrefix(option, "tag=")) && !strings.Contains(option, "@")
	})
	return strings.TrimSuffix(base+"?"+strings.Join(options, "&"), "?")
}

var errDataURL = errors.New("not a valid URL: redis://, rediss://, unix://, redis+sentinel:// or redis+cluster://, " +
	"with special characters of user name and password written as %XX")
