package gateway

import (
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// Many lock libraries treat every error reply as "the lock is held", so that a refused application fails without a message.
// The gateway therefore counts and logs its refusals.

// A refusalKind is a class of error replies, and a value of the label "kind" of the metric refusals_total.
type refusalKind struct {
	name string
	// replies matches the error replies of this kind.
	replies *regexp.Regexp
	// transient is true if the cause is the state of the gateway or the nodes, and not the command.
	transient bool
}

// refusalKinds classifies error replies; the first match counts. Replies without a match are no refusals: NOSCRIPT and FENCED
// are regular outcomes, SHUTDOWN makes the client reconnect, and WRONGPASS has a log message and a metric of its own.
var refusalKinds = [...]refusalKind{
	{"unknown_command", regexp.MustCompile(`^ERR unknown (sub)?command`), false},
	{"unknown_script", regexp.MustCompile(`^ERR unknown script`), false},
	{"transaction", regexp.MustCompile(`^ERR transactions`), false},
	{"expiry", regexp.MustCompile(`^ERR (an expiry|a lock without an expiry|invalid expire|(lock_)?ttl_ms)`), false},
	{"overload", regexp.MustCompile(`^BUSY |^ERR max number of clients`), true},
	{"invalid_argument", regexp.MustCompile(`^ERR `), false},
	{"not_logged_in", regexp.MustCompile(`^NOAUTH `), true},
	{"permission", regexp.MustCompile(`^NOPERM `), false},
	{"quarantine", regexp.MustCompile(`^(TRYAGAIN|NOQUORUM) too many lock nodes are in quarantine`), true},
	{"no_quorum", regexp.MustCompile(`^NOQUORUM `), true},
	{"try_again", regexp.MustCompile(`^TRYAGAIN `), true},
	{"data_node", regexp.MustCompile(`^(UNAVAILABLE|TIMEOUT|UNKNOWN) `), true},
}

// probeCommands are the commands with which Redis clients explore a server when they connect. The clients expect errors, and
// continue.
var probeCommands = []string{
	"hello", "client", "command", "config", "cluster", "info", "module", "ping", "readonly", "readwrite", "role", "sentinel",
}

// isProbe reports whether a client sends this command only to explore the server. StackExchange.Redis also reads a key and
// subscribes to a channel of its own.
func isProbe(args [][]byte) bool {
	const ownName = "__Booksleeve_"
	return slices.ContainsFunc(probeCommands, func(name string) bool { return strings.EqualFold(name, string(args[0])) }) ||
		len(args) == 2 && strings.HasPrefix(string(args[1]), ownName)
}

const (
	// refusalLogPeriod is how long the gateway remembers which refusals it has logged. A lasting fault thus appears again in a
	// log that was rotated.
	refusalLogPeriod = time.Hour
	// maxRefusedClients and maxCausesPerClient bound the memory of a refusalLog, and its lines per period. The first cause
	// of each kind is logged even beyond maxCausesPerClient.
	maxRefusedClients, maxCausesPerClient = 1000, 16
	// refusalLogTimeout is how long an error reply waits for its log line to be written, so that a person who sees the error
	// finds the reason in the log.
	refusalLogTimeout = 100 * time.Millisecond
)

// A clientID identifies a client across its connections, because PHP, for example, opens a connection for each request.
type clientID struct{ host, user string }

// A refusalLog counts refusals, and remembers which have been logged.
type refusalLog struct {
	counts [len(refusalKinds)]atomic.Uint64

	mu sync.Mutex
	// since is the start of the current period.
	since time.Time
	// logged holds the causes that have been logged for each client in the current period.
	logged map[clientID][]refusalCause
}

// A refusalCause is what refusals have in common if only the first of them is logged.
type refusalCause struct {
	kind string
	// detail is the command and the constant parts of its reply. It is empty for a transient kind.
	detail string
}

// first reports whether cause should be logged for the client, and if so remembers it.
func (l *refusalLog) first(client clientID, cause refusalCause) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logged == nil || time.Since(l.since) >= refusalLogPeriod {
		l.since, l.logged = time.Now(), make(map[clientID][]refusalCause)
	}
	if l.logged[client] == nil && len(l.logged) >= maxRefusedClients {
		client = clientID{} // further clients share one entry, so that a new cause is still logged
	}
	causes := l.logged[client]
	knownKind := slices.ContainsFunc(causes, func(c refusalCause) bool { return c.kind == cause.kind })
	if knownKind && len(causes) >= maxCausesPerClient || slices.Contains(causes, cause) {
		return false
	}
	l.logged[client] = append(causes, cause)
	return true
}

// stats returns the count of each kind, by its name.
func (l *refusalLog) stats() map[string]uint64 {
	counts := make(map[string]uint64, len(refusalKinds))
	for i, kind := range refusalKinds {
		counts[kind.name] = l.counts[i].Load()
	}
	return counts
}

// variableParts matches the parts of an error reply that vary between refusals with one cause: quoted arguments, and words
// with digits.
var variableParts = regexp.MustCompile(`'.*'|".*"|\S*\d\S*`)

// noteRefusal counts an error reply, and logs it unless the client was refused for the same cause before. It reports whether
// it has queued a log line. command is empty if the command has no name that may be logged.
func (g *Gateway) noteRefusal(addr net.Addr, user, command string, reply resp.Error) (logged bool) {
	i := slices.IndexFunc(refusalKinds[:], func(kind refusalKind) bool { return kind.replies.MatchString(string(reply)) })
	if i < 0 {
		return false
	}
	g.refusals.counts[i].Add(1)
	kind, client := refusalKinds[i], clientID{addr.String(), user}
	if host, _, err := net.SplitHostPort(client.host); err == nil {
		client.host = host
	}
	cause := refusalCause{kind: kind.name}
	if !kind.transient {
		cause.detail = command + " " + variableParts.ReplaceAllString(string(reply), "")
	}
	if !g.refusals.first(client, cause) {
		return false
	}
	g.logAsync(slog.LevelWarn, "request refused; repeats from this client are only counted",
		"kind", kind.name, "addr", addr.String(), "user", user, "command", command, "err", string(reply))
	return true
}

// commandName matches what looks like the name of a Redis command.
var commandName = regexp.MustCompile(`^[A-Za-z][A-Za-z._]{0,23}$`)

// refused records the error reply to a command of this connection. args is nil for a command that the reader has skipped.
func (c *conn) refused(args [][]byte, reply resp.Error) {
	command, user := "", ""
	switch {
	case args == nil:
	case isProbe(args):
		return
	case !c.authenticated(): // a client that is not logged in may have sent a password in the place of a command
	case commandName.Match(args[0]):
		command = strings.ToUpper(string(args[0]))
	case strings.HasPrefix(string(reply), "ERR unknown command"):
		reply = "ERR unknown command" // the first word may be a value or a password that was sent in the wrong place
	}
	if u := c.user.Load(); u != nil {
		user = u.name
	}
	if c.g.noteRefusal(c.nc.RemoteAddr(), user, command, reply) {
		c.g.logLines.Flush(refusalLogTimeout)
	}
}
