package gateway

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// Defaults of a [Gateway].
const (
	// DefaultMaxConnections is how many clients may be connected.
	DefaultMaxConnections = 10_000
	// DefaultMaxBlocked is how many commands may be blocked (waiting for a lock, a value or a task) at once.
	DefaultMaxBlocked = 1_000
	// DefaultMaxPipeline is how many commands a client may send before it reads a reply.
	DefaultMaxPipeline = 16_384
	// DefaultMaxArgument is the largest argument, in bytes.
	DefaultMaxArgument = 8 << 20
	// DefaultMaxReplies is how many bytes of large replies may be buffered for all clients together.
	DefaultMaxReplies = 256 << 20
	// DefaultMaxWait is the longest wait that a blocking command may request.
	DefaultMaxWait = time.Hour
	// DefaultReadTimeout is how long a client may stall in the middle of a command, and how long it may take for the TLS
	// handshake and the login.
	DefaultReadTimeout = 30 * time.Second
	// DefaultWriteTimeout is how long a client may take to read replies.
	DefaultWriteTimeout = 30 * time.Second
	// DefaultDataTimeout is how long the data server may take for a command.
	DefaultDataTimeout = 2 * time.Second
)

// An Option configures a [Gateway]. [New] validates all options together.
type Option interface{ apply(*config) }

type option func(*config)

func (o option) apply(c *config) { o(c) }

// config holds the values that the options set.
type config struct {
	maxWait, idle            time.Duration
	read, write, data        time.Duration
	conns, blocked, pipeline int
	argument, replies        int
	tls                      *tls.Config
	users                    *Users
	tlsGiven, usersGiven     bool
	log                      *slog.Logger
	version, mode            string
}

func newConfig(opts []Option) config {
	c := config{
		maxWait:  DefaultMaxWait,
		read:     DefaultReadTimeout,
		write:    DefaultWriteTimeout,
		data:     DefaultDataTimeout,
		conns:    DefaultMaxConnections,
		blocked:  DefaultMaxBlocked,
		pipeline: DefaultMaxPipeline,
		argument: DefaultMaxArgument,
		replies:  DefaultMaxReplies,
		log:      slog.New(slog.DiscardHandler),
		version:  "unknown",
	}
	for _, opt := range opts {
		if opt != nil {
			opt.apply(&c)
		}
	}
	return c
}

// validate reports every rule that the options break.
func (c config) validate() error {
	var errs []error
	rule := func(broken bool, format string, args ...any) {
		if broken {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	rule(c.maxWait < time.Millisecond, "the maximum wait %v is under 1ms", c.maxWait)
	rule(c.idle < 0, "idle time %v is negative", c.idle)
	rule(c.read <= 0, "read timeout %v is not positive", c.read)
	rule(c.write <= 0, "write timeout %v is not positive", c.write)
	rule(c.data <= 0, "data timeout %v is not positive", c.data)
	rule(c.conns < 1, "%d connections: allow at least 1", c.conns)
	rule(c.blocked < 1, "%d blocked clients: allow at least 1", c.blocked)
	rule(c.pipeline < 1, "pipelines of %d commands: allow at least 1", c.pipeline)
	rule(c.argument < minArgument || c.argument > maxArgument, "arguments of %d bytes: the limit is from %d to %d",
		c.argument, minArgument, maxArgument)
	rule(c.replies < 0, "%d bytes for replies: the limit must not be negative", c.replies)
	rule(c.log == nil, "the logger is nil")
	rule(c.tlsGiven && c.tls == nil, "WithTLS has a nil config: omit the option to serve without TLS")
	rule(c.usersGiven && c.users == nil, "WithUsers has nil users: omit the option to serve without a login")
	rule(strings.ContainsAny(c.version+c.mode, "\r\n"), "version %q or mode %q contains a line break", c.version, c.mode)
	return configError(errs...)
}

const (
	minArgument = 1 << 10 // enough for the longest lock name
	maxArgument = 512 << 20
)

// A ConfigError means that settings are invalid. Its text names every invalid value and the rule that the value breaks. It
// is always returned as a pointer.
//
// It is an alias of [redlock.ConfigError], which has the methods Error and Unwrap. Its field Package names the package that
// found the error, and its field Err joins one error for each invalid value.
type ConfigError = redlock.ConfigError

// configError joins errs into a *ConfigError. It returns nil if all errs are nil.
func configError(errs ...error) error {
	if err := errors.Join(errs...); err != nil {
		return &ConfigError{Package: "gateway", Err: err}
	}
	return nil
}

// WithMaxWait sets the longest wait that a blocking command may request. Default [DefaultMaxWait].
func WithMaxWait(d time.Duration) Option { return option(func(c *config) { c.maxWait = d }) }

// WithIdleTimeout closes a connection that has sent nothing for d, unless it has a blocked command or a lease acquired with
// RENEW. Default 0: idle connections are never closed.
func WithIdleTimeout(d time.Duration) Option { return option(func(c *config) { c.idle = d }) }

// WithReadTimeout sets how long a client may stall in the middle of a command. It also limits the time for the TLS
// handshake and the login; sending data does not extend that limit. Default [DefaultReadTimeout].
func WithReadTimeout(d time.Duration) Option { return option(func(c *config) { c.read = d }) }

// WithWriteTimeout sets how long a client may take to read replies. Default [DefaultWriteTimeout].
func WithWriteTimeout(d time.Duration) Option { return option(func(c *config) { c.write = d }) }

// WithDataTimeout sets how long the data server may take for a command, in addition to the wait that a blocking command
// requests. The timeout includes the retries of the data server's client, which must have ContextTimeoutEnabled set. Default
// [DefaultDataTimeout].
func WithDataTimeout(d time.Duration) Option { return option(func(c *config) { c.data = d }) }

// WithMaxConnections sets how many clients may be connected. At the limit, a new connection replaces the oldest connection
// that has not logged in. If all clients have logged in, the new connection is refused. Default [DefaultMaxConnections].
func WithMaxConnections(n int) Option { return option(func(c *config) { c.conns = n }) }

// WithMaxBlocked sets how many commands may be blocked at once. At the limit, a further blocking command succeeds if it can
// do so without waiting, and otherwise fails with BUSY. Each blocked TASK.CONSUME occupies a connection to the data server,
// so the pool of the data server's client must be larger than n. Default [DefaultMaxBlocked].
func WithMaxBlocked(n int) Option { return option(func(c *config) { c.blocked = n }) }

// WithMaxPipeline sets how many commands a client may send before it reads a reply. If more than n commands arrive in one
// read of up to 64 KiB, the connection is closed. The gateway sends its replies before it reads again, so a longer pipeline
// does not use more of its memory. Default [DefaultMaxPipeline].
func WithMaxPipeline(n int) Option { return option(func(c *config) { c.pipeline = n }) }

// WithMaxArgument sets the size of the largest argument, from 1 KiB to 512 MiB, in bytes. A whole command may have 2n bytes
// plus 1 KiB. Clients that are not logged in may send arguments of up to 1 KiB. Default [DefaultMaxArgument].
//
// All commands over 64 KiB that are being received or executed share a budget of 8n bytes. When the budget is used up, a
// further large command waits for up to [WithDataTimeout] and then fails with BUSY, and clients that have been sending a
// large command for longer than [WithReadTimeout] are disconnected.
func WithMaxArgument(n int) Option { return option(func(c *config) { c.argument = n }) }

// WithMaxReplies sets how many bytes of large replies (64 KiB or more) may be buffered for slow readers, for all clients
// together. Beyond the limit, a client that does not read its reply within [WithDataTimeout] is disconnected, and replies
// to stream reads such as XRANGE are read from the data server only as fast as the client reads them. Default
// [DefaultMaxReplies].
func WithMaxReplies(n int) Option { return option(func(c *config) { c.replies = n }) }

// WithTLS serves connections over TLS. Default: without TLS.
func WithTLS(cfg *tls.Config) Option {
	return option(func(c *config) { c.tls, c.tlsGiven = cfg, true })
}

// WithUsers requires clients to log in. [Gateway.SetUsers] replaces the users later. Default: no login.
func WithUsers(users *Users) Option {
	return option(func(c *config) { c.users, c.usersGiven = users, true })
}

// WithLogger sets the logger for failures, refused requests and connection events. A client, which is an IP address and a
// user, causes one line per hour for each reason to refuse it. The log contains no passwords or values. It does contain lock
// names and, at debug level, owner names, with which any user who may run LOCK.RELEASE can release those locks. Default: no
// log.
func WithLogger(log *slog.Logger) Option { return option(func(c *config) { c.log = log }) }

// WithBuild sets the application's version and mode, such as "embedded", which INFO reports. Default: version "unknown",
// and no mode.
func WithBuild(version, mode string) Option {
	version, mode = strings.Clone(version), strings.Clone(mode)
	return option(func(c *config) { c.version, c.mode = version, mode })
}
