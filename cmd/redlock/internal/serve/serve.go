package serve

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// Command is redlock serve.
type Command struct {
	Config kong.ConfigFlag `env:"REDLOCK_CONFIG" placeholder:"FILE" help:"JSON file whose keys are flag names, such as \"max-ttl\". Flags and environment variables override it."`
	Listen string          `env:"REDLOCK_LISTEN" default:"127.0.0.1:6380" placeholder:"ADDRESS" help:"Address for clients."`
	HTTP   string          `name:"http" env:"REDLOCK_HTTP" placeholder:"ADDRESS" help:"Address for /healthz, /readyz, /renewz and /metrics, which need no password. Off by default."`
	Nodes  []string        `env:"REDLOCK_NODES" placeholder:"URLS" help:"The lock nodes, separated by commas, as for the other commands. Put URLs with passwords in the environment variable. Without nodes, the gateway starts temporary ones."`
	Data   string          `env:"REDLOCK_DATA" placeholder:"URL" help:"The data server for CACHE and TASK, required with --nodes. It may be the URL of a lock node, whose options replicas and tag are then ignored."`
	connect.NodesTLS
	connect.GuardFlag
	Memory    bool          `help:"Use temporary in-memory nodes, even if redis-server is installed or REDLOCK_NODES is set."`
	EvenNodes bool          `env:"REDLOCK_EVEN_NODES" help:"Allow an even number of nodes."`
	MaxTTL    time.Duration `name:"max-ttl" env:"REDLOCK_MAX_TTL" default:"10m" help:"The longest TTL of any lock, the same for all clients of these nodes. Recommended: 30s."`

	Users       string `env:"REDLOCK_USERS" placeholder:"FILE" group:"Access" help:"Users file. Each line has a name, a hash from redlock password, the allowed commands (such as LOCK.* or *), and optional name patterns (such as ~jobs:*)."`
	TLSCert     string `name:"tls-cert" env:"REDLOCK_TLS_CERT" placeholder:"FILE" group:"Access" help:"Serve over TLS with this certificate."`
	TLSKey      string `name:"tls-key" env:"REDLOCK_TLS_KEY" placeholder:"FILE" group:"Access" help:"Private key for --tls-cert."`
	TLSClientCA string `name:"tls-client-ca" env:"REDLOCK_TLS_CLIENT_CA" placeholder:"FILE" group:"Access" help:"Require client certificates signed by one of these authorities."`

	MaxConnections int           `env:"REDLOCK_MAX_CONNECTIONS" default:"10000" group:"Limit" help:"Maximum number of connected clients."`
	MaxBlocked     int           `env:"REDLOCK_MAX_BLOCKED" default:"1000" group:"Limit" help:"Maximum number of blocked commands of all clients. Further ones get BUSY."`
	MaxPipeline    int           `env:"REDLOCK_MAX_PIPELINE" default:"16384" group:"Limit" help:"Maximum number of commands that a client may send before it reads a reply."`
	MaxArgument    int           `env:"REDLOCK_MAX_ARGUMENT" default:"8388608" placeholder:"BYTES" group:"Limit" help:"Maximum size of an argument."`
	MaxReplies     int           `env:"REDLOCK_MAX_REPLIES" default:"268435456" placeholder:"BYTES" group:"Limit" help:"Maximum memory for large unread replies of all clients."`
	IdleTimeout    time.Duration `env:"REDLOCK_IDLE_TIMEOUT" default:"0s" group:"Limit" help:"Close connections that have been idle for this long. 0s means never."`
	Drain          time.Duration `env:"REDLOCK_DRAIN" default:"10s" group:"Limit" help:"How long to wait at shutdown for clients to read their last replies."`
	LogLevel       slog.Level    `env:"REDLOCK_LOG_LEVEL" default:"info" help:"Minimum level of log messages: debug, info, warn or error."`
	cli.JSONFlag
}

// dropInheritedNodes makes --memory on the command line override nodes from the environment or the settings file: a user who
// tries out the gateway may still have the variables for real servers set. It does nothing if the command line also has
// flags for nodes.
func (c *Command) dropInheritedNodes(parsed *kong.Context) {
	onCommandLine := func(flag string) bool { return connect.FlagOrigin(parsed, flag) == "--"+flag }
	if onCommandLine("memory") && c.Memory && !slices.ContainsFunc([]string{"nodes", "data", "nodes-cert", "nodes-key", "nodes-ca"}, onCommandLine) {
		c.Nodes, c.Data, c.NodesTLS = nil, "", connect.NodesTLS{}
	}
}

// Validate reports all settings that are invalid or contradict each other.
func (c *Command) Validate(parsed *kong.Context) error {
	c.dropInheritedNodes(parsed)
	local, badAddress := isLocal(c.Listen)
	_, _, noAddress := net.SplitHostPort(c.HTTP)
	return errors.Join(
		cli.ErrorIf(len(c.Nodes) > 0 && c.Data == "", "--data is missing: set it to the server for CACHE and TASK, "+
			"or add --memory to try the gateway without the nodes from %s", connect.FlagOrigin(parsed, "nodes")),
		cli.ErrorIf(len(c.Nodes) == 0 && c.Data != "", "--nodes is missing: --data also needs the lock nodes"),
		cli.ErrorIf(len(c.Nodes) > 0 && len(c.Nodes)%2 == 0 && !c.EvenNodes,
			"--nodes lists %d nodes: an even number tolerates no more failures than %d would; use an odd number, or add --even-nodes", len(c.Nodes), len(c.Nodes)-1),
		c.Check(append(slices.Clone(c.Nodes), c.Data)...),
		cli.ErrorIf(len(c.Nodes) > 0 && c.Memory, "--memory with --nodes: use only one of them"),
		cli.ErrorIf((c.TLSCert == "") != (c.TLSKey == ""), "--tls-cert and --tls-key must be used together"),
		cli.ErrorIf(c.TLSClientCA != "" && c.TLSCert == "", "--tls-client-ca needs --tls-cert and --tls-key"),
		cli.ErrorIf(c.Drain < 0, "--drain %v must not be negative", c.Drain),
		cli.ErrorIf(c.MaxBlocked < 1 || c.MaxBlocked > maxBlocked, "--max-blocked %d must be between 1 and %d", c.MaxBlocked, maxBlocked),
		cli.ErrorIf(c.HTTP != "" && noAddress != nil, "--http %q is not host:port", c.HTTP),
		badAddress,
		cli.ErrorIf(badAddress == nil && !local && c.Users == "" && c.TLSClientCA == "",
			"--listen %s can be reached from other machines: it needs --users or --tls-client-ca", c.Listen),
		cli.ErrorIf(badAddress == nil && !local && len(c.Nodes) == 0 && !c.Memory, "--listen %s can be reached from other machines, but without --nodes "+
			"each gateway has its own temporary nodes, so two gateways would grant the same lock: set --nodes and --data, or add --memory to try it out", c.Listen))
}

// maxBlocked limits --max-blocked, because each waiting command may need a connection to the data server.
const maxBlocked = 1_000_000

// isLocal reports whether only this machine can reach an address.
func isLocal(address string) (bool, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" {
		return false, fmt.Errorf("--listen %q is not host:port", address)
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback(), nil
}

// Run serves clients until a termination signal arrives.
func (c Command) Run(env *cli.Env, parsed *kong.Context) (err error) {
	ctx, stop := cli.UntilSignal(env.Ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGPIPE) // keep serving if the reader of the log exits
	defer signal.Reset(syscall.SIGPIPE)
	defer runtime.KeepAlive(ballast())
	s := &server{cmd: c, log: c.logger(env)}
	slog.SetDefault(s.log) // the library warns about unsafe deployments in the default log
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.open(ctx); err != nil {
		return cli.StartError(ctx, err)
	}
	if err := s.printReady(env, connect.FlagOrigin(parsed, "nodes")); err != nil {
		s.log.Warn("the gateway is ready, but cannot write to standard output", "err", err)
	}
	if err := s.serve(ctx, stop); err != nil {
		return err
	}
	s.printStopped(env)
	return nil
}

// ballast returns an allocation that is never touched and only makes the garbage collector run less often. The collector
// runs whenever the heap has doubled, and a gateway's live heap is so small that it would run every 4 MB, many times a
// second. The ballast costs up to 32 MB of additional garbage, or more if GOGC is over 100. Because of that cost, there is
// no ballast if GOMEMLIMIT is set.
func ballast() []byte {
	if debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return nil
	}
	return make([]byte, 32<<20)
}

func (c Command) logger(env *cli.Env) *slog.Logger {
	opts := &slog.HandlerOptions{Level: c.LogLevel, ReplaceAttr: withoutSecrets}
	if c.JSON {
		opts.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr { return withExactBytes(withoutSecrets(groups, a)) }
		return slog.New(slog.NewJSONHandler(safetext.JSONWriter(env.Stderr), opts))
	}
	return slog.New(slog.NewTextHandler(env.Stderr, opts))
}

// withoutSecrets removes passwords from logged errors, which may quote URLs.
func withoutSecrets(_ []string, a slog.Attr) slog.Attr {
	if err, is := a.Value.Any().(error); is {
		a.Value = slog.StringValue(cli.Redact(err.Error()))
	}
	return a
}

// withExactBytes adds an attribute with the exact bytes to a string that JSON cannot represent, as [safetext.KeepBytes] does.
func withExactBytes(a slog.Attr) slog.Attr {
	if a.Value.Kind() != slog.KindString || utf8.ValidString(a.Value.String()) {
		return a
	}
	text := a.Value.String()
	// The handler inlines a group without a name, and passes its members through this function again.
	return slog.Group("", a.Key, string([]rune(text)), a.Key+"_base64", base64.StdEncoding.EncodeToString([]byte(text)))
}

// A server is a running redlock serve.
type server struct {
	cmd      Command
	log      *slog.Logger
	backend  *backend
	gateway  *gateway.Gateway
	listener net.Listener
	http     *http.Server
	// httpListener is the listener of the monitoring server, or nil without --http.
	httpListener net.Listener
	// files are the users and certificate files, which are reloaded when they change.
	files []*fileSet
	// closers has one function for each open resource. close calls them in reverse order.
	closers []func() error
}

// open creates the backend, the gateway and the listeners. The listener for clients comes last. The caller must call close
// even if open fails.
func (s *server) open(ctx context.Context) error {
	options, err := s.options()
	if err != nil {
		return cli.ExitWith(cli.ExitUsage, err)
	}
	if s.backend, err = s.cmd.backend(ctx, s.log); err != nil {
		return err
	}
	s.closers = append(s.closers, s.backend.close)
	options = append(options, gateway.WithBuild(cli.CurrentBuild().Version, s.backend.mode), gateway.WithDataTimeout(s.backend.Timeout))
	if s.gateway, err = gateway.New(s.backend.locker, s.backend.Client, options...); err != nil {
		return err
	}
	s.closers = append(s.closers, s.gateway.Close)
	var listen net.ListenConfig
	if s.cmd.HTTP != "" {
		if s.httpListener, err = listen.Listen(ctx, "tcp", s.cmd.HTTP); err != nil {
			return fmt.Errorf("--http: %w", err)
		}
		s.http = &http.Server{Handler: s.gateway.Handler(), ReadHeaderTimeout: httpTimeout, WriteTimeout: httpTimeout, IdleTimeout: httpTimeout}
		s.closers = append(s.closers, closeUnserved(s.httpListener), s.http.Close)
	}
	if s.listener, err = listen.Listen(ctx, "tcp", s.cmd.Listen); err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	s.closers = append(s.closers, closeUnserved(s.listener))
	if local, _ := isLocal(s.cmd.Listen); !local && s.cmd.TLSCert == "" { // error ignored: Validate has checked the address
		s.log.Warn("clients on other machines send their passwords unencrypted: set --tls-cert and --tls-key, unless something else encrypts the connections")
	}
	return nil
}

// httpTimeout limits requests to the monitoring endpoints.
const httpTimeout = 10 * time.Second

func (s *server) options() ([]gateway.Option, error) {
	c := s.cmd
	options := []gateway.Option{
		gateway.WithLogger(s.log),
		gateway.WithMaxConnections(c.MaxConnections), gateway.WithMaxBlocked(c.MaxBlocked),
		gateway.WithMaxPipeline(c.MaxPipeline), gateway.WithMaxArgument(c.MaxArgument), gateway.WithMaxReplies(c.MaxReplies),
		gateway.WithIdleTimeout(c.IdleTimeout),
	}
	if c.Users != "" {
		users, err := s.usersOption()
		if err != nil {
			return nil, err
		}
		options = append(options, users)
	}
	if c.TLSCert != "" {
		certificates, err := s.tlsOption()
		if err != nil {
			return nil, err
		}
		options = append(options, certificates)
	}
	return options, nil
}

// serve serves until ctx is canceled, and then shuts down gracefully. Before the shutdown it calls restore, which restores
// the default signal handling, so that a second request kills the process at once; see [cli.SameEvent].
func (s *server) serve(ctx context.Context, restore func()) error {
	ctx, cancel := context.WithCancel(ctx)
	failed := make(chan error, 2)
	if s.http != nil {
		go func() { failed <- s.http.Serve(s.httpListener) }()
	}
	go func() { failed <- s.gateway.Serve(s.listener) }()
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	following.Go(func() { watchFiles(ctx, s.log, s.files) })
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	restore()
	s.log.Info("shutting down", "connections", s.gateway.Stats().Connections)
	drain, stop := context.WithTimeout(context.WithoutCancel(ctx), s.cmd.Drain)
	defer stop()
	if err := s.gateway.Shutdown(drain); err != nil {
		s.log.Warn("connections closed before all replies were read", "err", err)
	}
	return nil
}

// closeUnserved returns a function that closes l and ignores the error, because Serve, if it ran, has already closed l.
func closeUnserved(l net.Listener) func() error {
	return func() error { _ = l.Close(); return nil }
}

// close closes all open resources in the reverse order of opening, so that each is closed before its dependencies.
func (s *server) close() error {
	var errs []error
	for _, end := range slices.Backward(s.closers) {
		errs = append(errs, end())
	}
	return errors.Join(errs...)
}

// A ReadyDocument is what redlock serve prints once it accepts connections.
type ReadyDocument struct {
	Event      string     `json:"event"`
	Listen     string     `json:"listen"`
	HTTP       string     `json:"http,omitempty"`
	Mode       string     `json:"mode"`
	Nodes      []string   `json:"nodes"`
	Data       string     `json:"data"`
	MaxTTL     cli.Millis `json:"max_ttl_ms"`
	Quarantine cli.Millis `json:"quarantine_ms"`

	// nodesOrigin is the flag or environment variable that the list of nodes came from.
	nodesOrigin string
	// tls is true if clients must use TLS.
	tls bool
}

// printReady prints the ReadyDocument. nodesOrigin is the flag or environment variable that the list of nodes came from.
func (s *server) printReady(env *cli.Env, nodesOrigin string) error {
	r := ReadyDocument{
		Event: "ready", Listen: s.listener.Addr().String(), Mode: s.backend.mode,
		Nodes: s.backend.nodes, Data: s.backend.Address,
		nodesOrigin: nodesOrigin, tls: s.cmd.TLSCert != "", MaxTTL: cli.Millis(s.cmd.MaxTTL), Quarantine: cli.Millis(clock.Drift{Rate: clock.DefaultRate}.Quarantine(s.cmd.MaxTTL)),
	}
	if s.httpListener != nil {
		r.HTTP = s.httpListener.Addr().String()
	}
	if s.cmd.JSON {
		return cli.WriteJSONLine(env.Stdout, r)
	}
	_, err := fmt.Fprint(env.Stdout, r)
	return err
}

// String returns the text that is printed without --json.
func (r ReadyDocument) String() string {
	var text strings.Builder
	if r.Mode != ModeNodes {
		fmt.Fprintf(&text, "%s\nFOR TRYING OUT ONLY: %s.\nAll data is lost when the gateway exits. In production, set --nodes and --data.\n%s\n",
			banner, modes[r.Mode], banner)
	}
	fmt.Fprintf(&text, "lock nodes   %s", strings.Join(r.Nodes, ", "))
	if r.Mode == ModeNodes {
		fmt.Fprintf(&text, ", from %s", r.nodesOrigin)
	}
	text.WriteString("\n")
	fmt.Fprintf(&text, "data server  %s\n", r.Data)
	fmt.Fprintf(&text, "max TTL      %v", time.Duration(r.MaxTTL))
	if r.Mode == ModeNodes {
		fmt.Fprintf(&text, "; a new or restarted lock node is in quarantine for %v", time.Duration(r.Quarantine))
	}
	text.WriteString("\n")
	if r.HTTP != "" {
		fmt.Fprintf(&text, "monitoring   http://%s/healthz, /readyz, /metrics\n", r.HTTP)
	}
	secure := ""
	if r.tls {
		secure = " --tls" // redis-cli also needs --cacert if the certificate's authority is unknown to the system
	}
	fmt.Fprintf(&text, "ready        redis-cli%s -p %s, at %s\n", secure, port(r.Listen), r.Listen)
	return text.String()
}

const banner = "**************************************************************************"

func port(address string) string {
	_, port, _ := net.SplitHostPort(address) // cannot fail: address comes from a listener
	return port
}

// printStopped prints the final message. It ignores write errors, because the reader of the output may have exited.
func (s *server) printStopped(env *cli.Env) {
	if s.cmd.JSON {
		_ = cli.WriteJSONLine(env.Stdout, map[string]string{"event": "stopped"})
		return
	}
	_, _ = fmt.Fprintln(env.Stdout, "stopped")
}

// lockerOptions returns the options for the gateway's Locker.
func (c Command) lockerOptions(log *slog.Logger) []redlock.Option {
	hooks := redlock.LogHooks(log)
	// Many clients let their locks expire instead of releasing them, so a lost lease is logged only at debug level.
	hooks.Lost = func(e redlock.LostEvent) { log.Debug("lease over", "name", e.Name, "held", e.HeldFor, "err", e.Err) }
	opts := []redlock.Option{redlock.WithMaxTTL(c.MaxTTL), redlock.WithHooks(hooks), c.GuardOption()}
	if c.MaxTTL < redlock.DefaultTTL {
		opts = append(opts, redlock.WithTTL(c.MaxTTL))
	}
	if c.EvenNodes {
		opts = append(opts, redlock.WithEvenNodes())
	}
	return opts
}
