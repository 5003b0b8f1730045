package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock"
)

// A NodesFlag is the flag --nodes, with the certificates for these nodes.
type NodesFlag struct {
	Nodes []string `env:"REDLOCK_NODES" placeholder:"URLS" group:"Connection" help:"The nodes, separated by commas: host:port, or redis://, rediss://, unix://, redis+sentinel:// or redis+cluster:// URLs. Put URLs with passwords in the environment variable, because other users can see command lines."`
	NodesTLS
}

// URLs returns the URL or host:port of every node, as it was given. Its errors contain no password.
func (f NodesFlag) URLs() ([]string, error) {
	if len(f.Nodes) == 0 {
		return nil, cli.UsageError(errors.New("no nodes: set --nodes or REDLOCK_NODES to the addresses of your Redis servers"))
	}
	secret := slices.ContainsFunc(f.Nodes, func(spec string) bool {
		return strings.Contains(spec, "@") || strings.Contains(spec, "password=")
	})
	errs := make([]error, len(f.Nodes))
	for i, spec := range f.Nodes {
		err := checkURL(spec, secret)
		if err != nil && i+1 < len(f.Nodes) && isSplitHostList(spec, f.Nodes[i+1]) {
			return nil, cli.ExitWith(cli.ExitUsage, fmt.Errorf("node %d of %d: %w", i+1, len(f.Nodes), errHostList))
		}
		if err != nil {
			errs[i] = fmt.Errorf("node %d of %d: %w", i+1, len(f.Nodes), err)
		}
	}
	if err := errors.Join(errors.Join(errs...), f.Check(f.Nodes...)); err != nil {
		return nil, cli.ExitWith(cli.ExitUsage, err)
	}
	return f.Nodes, nil
}

var errHostList = errors.New("a comma ends the URL, because commas separate nodes: write each further host as addr=host:port, " +
	"as in redis+sentinel://a:26379?addr=b:26379&master_name=NAME&replicas=N or " +
	"redis+cluster://a:6379?addr=b:6379&replicas=N&tag=locks, and a comma in a password as %2C")

// isSplitHostList reports whether two neighbors in a list of nodes look like one Sentinel or Cluster URL with several hosts, as
// other programs accept it.
func isSplitHostList(first, second string) bool {
	scheme, rest, _ := strings.Cut(strings.ToLower(first), "://")
	lastPart := rest[strings.LastIndex(rest, "&")+1:]
	endsWithHost := !strings.Contains(rest, "?") || strings.Contains(lastPart, "addr=")
	return strings.Contains(scheme, "+") && endsWithHost && !strings.Contains(second, "://")
}

// checkURL returns an error if spec is neither a URL nor host:port. secret is true if the list of nodes contains a password.
// Errors then do not quote spec, because spec may be a fragment of a password that was split at a comma.
func checkURL(spec string, secret bool) error {
	_, err := redisnode.ParseEndpoint(spec)
	switch {
	case err == nil:
		return nil
	case !strings.ContainsFunc(spec, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }):
		return errors.New("is empty")
	case strings.Count(spec, "://") > 1, !secret && len(strings.Fields(spec)) > 1:
		return errors.New("contains more than one address: separate nodes with commas")
	case strings.Contains(spec, "://"):
		return err
	case strings.Contains(spec, "@"):
		return errors.New("has an @ but no redis://: write user and password in a URL, and a comma in them as %2C")
	case secret:
		return errors.New("is neither a URL nor host:port: write a comma in a password as %2C")
	}
	return fmt.Errorf("%q is neither a URL nor host:port", spec)
}

// Endpoints returns the endpoint of each node, with the certificates from the flags.
func (f NodesFlag) Endpoints() ([]*redisnode.Endpoint, error) {
	urls, err := f.URLs()
	if err != nil {
		return nil, err
	}
	list := make([]*redisnode.Endpoint, len(urls))
	for i, url := range urls {
		if list[i], err = redisnode.ParseEndpoint(url); err != nil {
			return nil, cli.ExitWith(cli.ExitUsage, err)
		}
		if err := f.addTo(list[i].Options.TLSConfig); err != nil {
			return nil, cli.ExitWith(cli.ExitUsage, err)
		}
	}
	return list, nil
}

// SingleServers returns the client options of each node, for commands that cannot work on a replicated group (a primary with
// replicas). If a node is such a group, SingleServers returns an error that ends with the text refusal, which should give
// the reason and the alternative.
func (f NodesFlag) SingleServers(refusal string) ([]*redis.Options, error) {
	endpoints, err := f.Endpoints()
	if err != nil {
		return nil, err
	}
	list := make([]*redis.Options, len(endpoints))
	for i, e := range endpoints {
		if e.Group != nil {
			return nil, cli.ExitWith(cli.ExitUsage, fmt.Errorf("node %s is a replicated group, %s", e.Name(), refusal))
		}
		list[i] = e.Options
	}
	return list, nil
}

// Connect returns a Locker that is already connected to the nodes. Connecting first keeps a single attempt to acquire a lock
// from failing just because the dial takes longer than the node timeout.
func (f NodesFlag) Connect(ctx context.Context, opts ...redlock.Option) (*redlock.Locker, error) {
	nodes, err := f.Endpoints()
	if err != nil {
		return nil, err
	}
	return newLocker(ctx, nodes, omitAdvice, opts)
}

// omitAdvice keeps a node from logging its advice about credentials, which cron would mail after every run. doctor gives it too.
func omitAdvice(node *redisnode.Node) {
	node.OnWarning(func(warning string) {
		if warning != advice.NoCredentials {
			slog.Warn("redlock: "+warning, "node", node.Name())
		}
	})
}

// NewLocker is like [NodesFlag.Connect], for endpoints that the caller has prepared.
func NewLocker(ctx context.Context, nodes []*redisnode.Endpoint, opts ...redlock.Option) (*redlock.Locker, error) {
	return newLocker(ctx, nodes, func(*redisnode.Node) {}, opts)
}

// newLocker calls prepare for each node before it connects.
func newLocker(ctx context.Context, nodes []*redisnode.Endpoint, prepare func(*redisnode.Node), opts []redlock.Option) (*redlock.Locker, error) {
	clients, err := newNodes(nodes, false)
	if err != nil {
		return nil, err
	}
	locker, err := redlock.NewWithNodes(clients, opts...)
	if err != nil {
		return nil, err
	}
	for _, client := range clients {
		prepare(client.(*redisnode.Node))
	}
	Dial(ctx, clients, quorum.Majority(len(clients)))
	if err := locker.Connect(ctx); err != nil {
		return nil, errors.Join(err, locker.Close())
	}
	return locker, nil
}

// Dial waits until need nodes are connected, or until their dial timeout has passed. Some commands send each node only one
// request, and the timeout of that request is too short for a slow name lookup or TLS handshake.
func Dial(ctx context.Context, nodes []quorum.Node, need int) {
	servers := make([]*redisnode.Node, len(nodes))
	for i, node := range nodes {
		servers[i] = node.(*redisnode.Node)
	}
	redisnode.DialAll(ctx, servers, need)
}

// Open returns a client for each node, which the caller must close. Commands that acquire no locks set observing to true:
// the clients then do not write a description of the fleet (the set of all nodes) to the nodes.
func (f NodesFlag) Open(observing bool) ([]quorum.Node, error) {
	endpoints, err := f.Endpoints()
	if err != nil {
		return nil, err
	}
	return newNodes(endpoints, observing)
}

func newNodes(endpoints []*redisnode.Endpoint, observing bool) ([]quorum.Node, error) {
	nodes := make([]quorum.Node, 0, len(endpoints))
	for i, e := range endpoints {
		node, err := e.NewNode(clock.System())
		if err != nil {
			closeNodes(nodes)
			return nil, cli.ExitWith(cli.ExitUsage, fmt.Errorf("node %d of %d: %w", i+1, len(endpoints), err))
		}
		if observing {
			node.ObserveOnly()
		}
		nodes = append(nodes, node)
	}
	return nodes, nil
}

func closeNodes(nodes []quorum.Node) {
	for _, node := range nodes {
		_ = node.Close() // a failed Close loses nothing: no request is in flight
	}
}

// NewObserver returns a Locker for commands that acquire no locks. Closing the Locker closes the nodes. The node timeout is
// the longest that maxTTL allows, at most one second.
func NewObserver(nodes []quorum.Node, maxTTL time.Duration, opts ...redlock.Option) (*redlock.Locker, error) {
	ttl := min(maxTTL, observerTTL)
	return redlock.NewWithNodes(nodes, append(opts, redlock.WithEvenNodes(), redlock.WithMaxTTL(maxTTL), redlock.WithTTL(ttl))...)
}

// observerTTL is a TTL at which the node timeout, which grows with the TTL, has reached its maximum of one second.
const observerTTL = 20 * time.Second

// QuietHooks suppresses the library's log messages about lost leases, which the commands report themselves. If quiet is
// true, it also suppresses messages about nodes that are down or in quarantine. Callers set quiet if their error gives the
// same information, or if standard error must be JSON.
func QuietHooks(quiet bool) redlock.Option {
	hooks := redlock.Hooks{Lost: func(redlock.LostEvent) {}}
	if quiet {
		hooks = redlock.LogHooks(slog.New(slog.DiscardHandler))
		hooks.PermitsDiffer = nil                                                    // no error tells of that
		hooks.Acquired, hooks.Released, hooks.Held, hooks.Split = nil, nil, nil, nil // they would only slow down redlock bench
	}
	return redlock.WithHooks(hooks)
}

// MuteWarnings keeps the nodes of a new Locker from logging warnings about the deployment.
func MuteWarnings(nodes []quorum.Node) {
	for _, node := range nodes {
		node.(*redisnode.Node).OnWarning(nil)
		node.(*redisnode.Node).OnRaisedMaxTTL(nil)
	}
}

// NodeName returns the name under which the library reports the node with these options.
func NodeName(opts *redis.Options) string { return (&redisnode.Endpoint{Options: opts}).Name() }
