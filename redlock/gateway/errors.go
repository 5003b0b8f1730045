package gateway

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// ErrClosed means that the Gateway was closed or shut down. [Gateway.Serve] returns it.
var ErrClosed = errors.New("gateway: closed")

var (
	// errShuttingDown is the cancellation cause of waiting commands during a shutdown.
	errShuttingDown = errors.New("the gateway is shutting down")
	// errDisconnected is the cancellation cause of a waiting command whose client has disconnected.
	errDisconnected = errors.New("the client has disconnected")
)

// Error replies. The first word of each is a code that tells the client what to do.
const (
	errNoAuth      resp.Error = "NOAUTH Authentication required."
	errHelloNoAuth resp.Error = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
	errWrongPass   resp.Error = "WRONGPASS invalid username-password pair or user is disabled."
	errTransaction resp.Error = "ERR transactions are not supported, so nothing was executed: send the commands without MULTI (in redis-py, pipeline(transaction=False))"
	errAborted     resp.Error = "EXECABORT transactions are not supported, so nothing was executed: send the commands without MULTI (in redis-py, pipeline(transaction=False))"
	errBlocked     resp.Error = "BUSY too many commands are waiting: try again later, or raise --max-blocked"
	errInput       resp.Error = "BUSY too many large arguments are being received: try again later, or raise --max-argument"
	errBrowser     resp.Error = "ERR this port speaks the Redis protocol, not HTTP"
	errConns       resp.Error = "ERR max number of clients reached"
	errPipeline    resp.Error = "ERR too many pipelined commands: read the replies more often, or raise --max-pipeline"
	errShutdown    resp.Error = "SHUTDOWN the gateway is shutting down: reconnect"
	errNoUsers     resp.Error = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
)

// replyOf converts the error of a command to its error reply.
func replyOf(err error) resp.Error {
	var (
		server redis.Error
		known  resp.Error
		config *redlock.ConfigError

		quarantine *redlock.QuarantineError
	)
	switch {
	case errors.As(err, &known):
		return known
	case errors.Is(err, errShuttingDown), errors.Is(err, redlock.ErrClosed), errors.Is(err, stampede.ErrClosed), errors.Is(err, ErrClosed):
		return errShutdown
	case errors.As(err, &quarantine):
		return resp.Error(quarantineReply(quarantine))
	case errors.Is(err, redlock.ErrBusy):
		return errorReply("BUSY", err)
	case errors.Is(err, redlock.ErrNoQuorum):
		return errorReply("NOQUORUM", err)
	case errors.Is(err, stampede.ErrFenced):
		return errorReply("FENCED", err)
	case errors.Is(err, taskqueue.ErrUnknown):
		return errorReply("UNKNOWN", err)
	case errors.As(err, &config):
		return errorReply("ERR", config.Err)
	case errors.As(err, &server) && !rejectsGateway(server):
		return resp.Error(server.Error())
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return "TIMEOUT the data server did not reply in time, and may have executed the command: check its load and the network"
	}
	return errorReply("UNAVAILABLE", err) + ": check the gateway's data server (--data)"
}

// isForwarded reports whether reply, the error reply for err, is the data server's own reply, which may quote a value.
func isForwarded(err error, reply resp.Error) bool {
	_, own := errors.AsType[resp.Error](err)
	server, is := errors.AsType[redis.Error](err)
	return is && !own && server.Error() == string(reply)
}

// quarantineReply returns the error reply for a quorum that failed because of nodes in quarantine. The reply says when the
// quarantine is over and how many nodes are unreachable, but does not reveal the nodes' names.
func quarantineReply(e *redlock.QuarantineError) string {
	if e.Split { // a majority votes, and the lock may have a holder, so a bootstrap would be unsafe
		return "TRYAGAIN the lock is contended or held, and the lock nodes that could decide that are in quarantine: try again"
	}
	why := "too many lock nodes are in quarantine after a start, restart or failover"
	if e.Failed > 0 {
		why += fmt.Sprintf(" (unreachable lock nodes: %d)", e.Failed)
	}
	if e.Until.IsZero() {
		return "NOQUORUM " + why + ": an operator must run redlock bootstrap --force"
	}
	return fmt.Sprintf("TRYAGAIN %s: try again in %v", why, max(time.Until(e.Until), 0).Round(100*time.Millisecond))
}

// rejectsGateway reports whether the data server has rejected the gateway's own credentials or permissions. Such an error is
// not forwarded unchanged, because the client would think that its own login was at fault.
func rejectsGateway(err error) bool {
	return redis.HasErrorPrefix(err, "NOAUTH") || redis.HasErrorPrefix(err, "WRONGPASS") || notice.IsDenied(err)
}

// packagePrefix matches the name of the Go package at the start of an error, which means nothing to a Redis client.
var packagePrefix = regexp.MustCompile(`^(redlock|stampede|taskqueue): `)

// gatewaySettings rewrites the library's advice for a Redis client, whose gateway may be the command or a Go program.
var gatewaySettings = strings.NewReplacer("redlock.WithGuard(redlock.GuardOff)", "the gateway's --guard off (GuardOff in Go)")

// errorReply returns the reply with the given code for an error of another package.
func errorReply(code string, err error) resp.Error {
	return resp.Error(code + " " + gatewaySettings.Replace(packagePrefix.ReplaceAllString(err.Error(), "")))
}

// A shortError replaces the text of an error that would repeat its cause for each node.
type shortError struct {
	text string
	err  error
}

func (e shortError) Error() string { return e.text }
func (e shortError) Unwrap() error { return e.err }
