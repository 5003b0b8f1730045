package connect

import (
	"cmp"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A DataNode is a client of the Redis deployment that stores cached values and tasks.
type DataNode struct {
	Client  redis.UniversalClient
	Address string
	// Database is the number of the selected database.
	Database int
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

// tuneData adapts opts to a data server on which up to blocked commands block at the same time. The default timeouts and
// retries are lower than those of go-redis, because callers need to learn quickly that the cache is down.
func tuneData(opts *redis.Options, blocked int, onCluster bool) {
	opts.PoolSize = blocked + spareConnections
	opts.ContextTimeoutEnabled = true
	opts.Protocol = 2           // with RESP2, the replies that the gateway forwards do not depend on the server's version
	opts.DisableIdentity = true // CLIENT SETINFO would need a permission of its own, or leave a denial in the ACL LOG
	opts.DialTimeout, opts.ReadTimeout = cmp.Or(opts.DialTimeout, dataTimeout), cmp.Or(opts.ReadTimeout, dataTimeout)
	opts.DialerRetries = cmp.Or(opts.DialerRetries, dataRetries)
	if !onCluster { // a Cluster client already repeats a command, up to MaxRedirects times
		opts.MaxRetries = cmp.Or(opts.MaxRetries, dataRetries)
	}
}

// NewStandalone returns a client of a single Redis server. blocked is the number of blocking commands that may wait at the
// same time. The pool has one connection for each of them, plus spareConnections.
func NewStandalone(opts *redis.Options, blocked int) DataNode {
	tuneData(opts, blocked, false)
	return DataNode{redis.NewClient(opts), opts.Addr, opts.DB, commandTimeout(opts.ReadTimeout)}
}

// OpenData returns a client of the data server. blocked is the number of blocking commands that may wait at the same time.
// OpenData does not connect, and its errors contain no password. It ignores the options replicas and tag, so that the URL of
// a lock node can be used.
func OpenData(url string, blocked int, certificates NodesTLS) (DataNode, error) {
	d, err := redisnode.ParseDeployment(url)
	if err != nil {
		return DataNode{}, err
	}
	if err := certificates.addTo(d.Options.TLSConfig); err != nil {
		return DataNode{}, err
	}
	tuneData(d.Options, blocked, d.IsCluster())
	client, err := d.NewClient()
	if err != nil {
		return DataNode{}, err
	}
	return DataNode{client, d.Address(), d.Options.DB, commandTimeout(d.Options.ReadTimeout)}, nil
}
