package gateway

import (
	"container/list"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

const (
	// maxArgs is how many arguments a command may have.
	maxArgs = 1 << 10
	// Before the login, a command may have at most loginArgs arguments of loginArg bytes each.
	loginArgs, loginArg = 16, 1 << 10
	// maxFailedLogins is the number of wrong passwords after which a connection is closed, even if it has logged in before.
	// Passwords are expensive to check.
	maxFailedLogins = 5
	// maxReadAhead limits how many bytes are read from a client while its command is blocked.
	maxReadAhead = 64 << 10
	// closedPollInterval is how often to check for a disconnect once maxReadAhead is reached.
	closedPollInterval = 100 * time.Millisecond
)

// A conn is one client's connection. One goroutine reads its commands, executes them in order and writes the replies. While
// a command is blocked, a second goroutine reads ahead in order to detect a disconnect.
type conn struct {
	g *Gateway
	// raw is the accepted connection. Other goroutines may close it and set its deadlines.
	raw net.Conn
	// nc carries commands and replies. It is raw itself, or a TLS connection on top of raw.
	nc net.Conn
	id int64

	// ctx is the context of logins and blocking commands. It is canceled on a disconnect or a shutdown.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// unauthElement is this connection's element in Gateway.unauthenticated, or nil. Gateway.mu guards it.
	unauthElement *list.Element

	reader *resp.Reader
	input  inputReservation
	output
	// pipelined counts the commands parsed since the last read from the connection. The client has sent these commands
	// without waiting for a reply.
	pipelined int

	// lastRead is when the last read from the connection began.
	lastRead time.Time
	// sentAfter is the earliest time at which the client can have sent the buffered commands.
	sentAfter time.Time
	// hasReadDeadline is true while a read deadline is set, so that setReadDeadline can skip needless calls.
	hasReadDeadline bool

	// protocol is the RESP version, 2 or 3.
	protocol int
	database int
	name     string
	// loginStart is when the time limit for logging in started.
	loginStart time.Time
	// user is the logged-in user, or nil. SetUsers replaces it from another goroutine.
	user         atomic.Pointer[user]
	failedLogins int
	// authDisabled is true if the Gateway has no users and so requires no login.
	authDisabled bool
	multi        transaction
	// watch is the state of WATCH, or nil if no lock is watched.
	watch *watch
	// began is when the current command started to execute.
	began time.Time
	// current is the command that is being executed.
	current invocation
	// blocked is the current command while it is blocked, and nil otherwise.
	blocked atomic.Pointer[blockedCommand]
	quit    bool
	// disconnectErr, if not nil, is the reason to close the connection after the current command.
	disconnectErr error
	ties          ties
	// closing is set by closeWhenIdle, and makes the connection close instead of reading more commands.
	closing atomic.Bool
}

func newConn(g *Gateway, nc net.Conn, id int64) *conn {
	c := &conn{g: g, raw: nc, nc: nc, id: id, authDisabled: g.users.Load() == nil}
	c.input.c = c
	c.ctx, c.cancel = context.WithCancelCause(g.waitCtx)
	c.reset()
	return c
}

// reset puts the connection into its initial state, as RESET requires.
func (c *conn) reset() {
	c.protocol, c.database, c.name, c.loginStart, c.multi = 2, 0, "", time.Now(), noTransaction
	c.watch = nil
	c.user.Store(nil)
	if c.reader == nil {
		c.reader = resp.NewReader(c.limits())
	}
	c.reader.SetLimits(c.limits())
}

// limits returns the size limits for this client's commands.
func (c *conn) limits() resp.Limits {
	if !c.authenticated() {
		return resp.Limits{Args: loginArgs, Arg: loginArg, Command: loginArgs * loginArg}
	}
	return resp.Limits{Args: maxArgs, Arg: c.g.cfg.argument, Command: 2*c.g.cfg.argument + loginArg, Reserve: c.input.reserve}
}

// authenticated reports whether the client has logged in or does not need to.
func (c *conn) authenticated() bool { return c.authDisabled || c.user.Load() != nil }

// serve executes the client's commands until either side closes the connection.
func (c *conn) serve() {
	defer c.g.removeConn(c)
	err := c.handshake()
	if err == nil {
		if c.authDisabled {
			c.g.markAuthenticated(c)
		}
		err = c.serveCommands()
	}
	c.untieAll(c.quit || errors.Is(err, io.EOF))
	if _, is := errors.AsType[*resp.ProtocolError](err); is && c.authenticated() {
		c.discardInput()
	}
	_ = c.nc.Close()
	c.cancel(nil)
	c.dropFrom(0)
	c.input.free()
	c.logEnd(err)
}

// disconnect closes the connection and cancels its blocked command, if any. Other goroutines may call it. The socket is
// closed first, so that the canceled command cannot send the client a "client has disconnected" error.
func (c *conn) disconnect() {
	_ = c.raw.Close()
	c.cancel(errDisconnected)
}

const (
	// discardTimeout and maxDiscarded limit how long and how many bytes discardInput reads.
	discardTimeout = 5 * time.Second
	maxDiscarded   = 64 << 20
)

// discardInput reads and drops what the client is still sending after a protocol error. Closing a socket with unread data
// resets the connection, and the client would lose the error reply.
func (c *conn) discardInput() {
	if half, is := c.nc.(interface{ CloseWrite() error }); is {
		_ = half.CloseWrite()
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(discardTimeout))
	_, _ = io.Copy(io.Discard, io.LimitReader(c.nc, maxDiscarded))
}

// logEnd logs why the connection was closed.
func (c *conn) logEnd(err error) {
	protocol, record := (*resp.ProtocolError)(nil), tls.RecordHeaderError{}
	if errors.As(err, &record) && slices.Contains([]string{"PROXY", "\r\n\r\n\x00"}, string(record.RecordHeader[:])) {
		err = resp.ErrProxy
	}
	switch {
	case err == nil, errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
		c.g.cfg.log.Debug("client disconnected", "client", c.id)
	case errors.Is(err, resp.ErrProxy), errors.Is(err, errBrowser):
		c.g.cfg.log.Warn("connection closed", "client", c.id, "addr", c.nc.RemoteAddr().String(), "err", err)
	case errors.As(err, &protocol):
		// The error is not logged: it may quote a password that was sent in the wrong place.
		c.g.cfg.log.Info("connection closed: invalid Redis protocol, or a command that exceeds --max-argument", "client", c.id, "addr", c.nc.RemoteAddr().String())
	default:
		c.g.cfg.log.Info("connection closed", "client", c.id, "addr", c.nc.RemoteAddr().String(), "err", err)
	}
}

// handshake does the TLS handshake, if TLS is configured.
func (c *conn) handshake() error {
	if c.g.cfg.tls == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.g.cfg.read)
	defer cancel()
	secure := tls.Server(c.nc, c.g.cfg.tls)
	if err := secure.HandshakeContext(ctx); err != nil {
		return err
	}
	c.nc = secure
	return nil
}

// serveCommands reads and executes commands until the connection has to be closed, and returns the reason: nil after QUIT.
func (c *conn) serveCommands() error {
	for {
		args, err := c.reader.Next()
		skipped := errors.Is(err, resp.ErrSkipped)
		if err != nil && !skipped {
			c.out = resp.Append(c.out, c.protocolReply(err), c.protocol)
			return errors.Join(err, c.flush())
		}
		if args == nil && !skipped {
			if err := c.readMore(); err != nil {
				return err
			}
			continue
		}
		if c.failedLogins >= maxFailedLogins || !c.authenticated() && time.Since(c.loginStart) > c.g.cfg.read {
			return errors.Join(errNotLoggedIn, c.flush())
		}
		if c.pipelined++; c.pipelined > c.g.cfg.pipeline {
			c.out = resp.Append(c.out, errPipeline, c.protocol)
			return errors.Join(errTooManyPipelined, c.flush())
		}
		if err := c.execute(args); err != nil || c.quit {
			return err
		}
	}
}

// protocolReply returns the error reply for input that the reader has rejected.
func (c *conn) protocolReply(err error) resp.Error {
	reply := resp.Error("ERR " + err.Error())
	if protocol, is := errors.AsType[*resp.ProtocolError](err); is && protocol.TooLarge && c.authenticated() {
		reply += ": send less data, or raise --max-argument"
		c.refused(nil, reply)
	}
	return reply
}

// execute executes a command and buffers its reply. It flushes the buffer if the buffer is large or the connection is about
// to close.
func (c *conn) execute(args [][]byte) error {
	c.input.sendingSince.Store(nil)
	c.out = resp.Append(c.out, c.g.handle(c, args), c.protocol)
	c.input.free()
	// Like Redis, drop the commands that were pipelined after this command: the client may have continued at another
	// gateway.
	if c.disconnectErr != nil {
		return errors.Join(c.disconnectErr, c.flush())
	}
	if c.quit || len(c.out) >= flushSize || len(c.parts) > 0 {
		return c.flush()
	}
	return nil
}

var (
	errTooManyPipelined = errors.New("too many pipelined commands: raise --max-pipeline")
	errNotLoggedIn      = errors.New("no login within the allowed time and number of attempts")
)

// readMore sends the buffered replies and reads once from the connection.
func (c *conn) readMore() error {
	if err := c.flush(); err != nil {
		return err
	}
	var deadline time.Time // zero means no deadline
	switch {
	case !c.authenticated(): // sending data does not extend the time for logging in
		deadline = c.loginStart.Add(c.g.cfg.read)
	case c.reader.Partial():
		deadline = time.Now().Add(c.g.cfg.read)
	case c.g.cfg.idle > 0 && !c.hasTies():
		deadline = time.Now().Add(c.g.cfg.idle)
	}
	c.pipelined = 0
	if err := c.setReadDeadline(deadline); err != nil {
		return err
	}
	if c.reader.Drained() { // the previous read emptied the socket, so new data was sent after that read began
		c.sentAfter = c.lastRead
	}
	c.lastRead = time.Now()
	if c.closing.Load() {
		return net.ErrClosed // checked last: setReadDeadline may have overwritten the deadline of closeWhenIdle
	}
	err := c.reader.Fill(c.nc)
	if err != nil && c.closing.Load() {
		return net.ErrClosed
	}
	return err
}

// setReadDeadline sets the read deadline; the zero time means none.
func (c *conn) setReadDeadline(deadline time.Time) error {
	if deadline.IsZero() && !c.hasReadDeadline {
		return nil
	}
	c.hasReadDeadline = !deadline.IsZero()
	return c.nc.SetReadDeadline(deadline)
}

// closeWhenIdle makes the connection close once it has executed the commands that have already arrived.
func (c *conn) closeWhenIdle() {
	c.closing.Store(true)
	_ = c.raw.SetReadDeadline(pastDeadline)
}

// pastDeadline is a deadline in the past. Setting it interrupts a read immediately.
var pastDeadline = time.Unix(1, 0)

// A blockedCommand is a command that is waiting, with the function that lets other goroutines cancel it.
type blockedCommand struct {
	invocation
	cancel context.CancelCauseFunc
}

// checkBlocked cancels the blocked command, if any, if the client has lost the permission to run it.
func (c *conn) checkBlocked() {
	if w := c.blocked.Load(); w != nil {
		if refusal := c.checkPermission(w.invocation); refusal != "" {
			w.cancel(refusal)
		}
	}
}

// runBlocking flushes the buffered replies and then runs f, the blocking part of a command. It returns errBlocked without
// running f if too many commands are blocked.
//
// The context of f is canceled when the client disconnects or loses the permission, or when the Gateway shuts down. f must
// then release any lock or task that it has obtained.
func (c *conn) runBlocking(f func(ctx context.Context) error) error {
	select {
	case c.g.waitSlots <- struct{}{}:
	default:
		return errBlocked
	}
	defer func() { <-c.g.waitSlots }()
	if c.disconnectErr = c.flush(); c.disconnectErr != nil {
		return errDisconnected
	}
	c.pipelined = 0 // all replies are sent, so commands that arrive from now on start a new pipeline
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	if err := c.setReadDeadline(time.Time{}); err != nil {
		return errDisconnected
	}
	c.blocked.Store(&blockedCommand{c.current, cancel})
	defer c.blocked.Store(nil)
	c.checkBlocked() // SetUsers may have revoked the permission since it was checked
	done, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		if err := c.awaitDisconnect(done); err != nil {
			c.disconnectErr = err
			cancel(errDisconnected)
		}
	}()
	err := f(ctx)
	close(done)
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	_ = c.setReadDeadline(pastDeadline) // interrupts the read in awaitDisconnect
	<-watched
	return err
}

// awaitDisconnect reads ahead until the client disconnects, and returns the read error. It returns nil once runBlocking has
// closed done and interrupted the read. After maxReadAhead bytes it stops reading and polls the socket's state instead. It
// misses a disconnect if unread data fills the socket's receive buffer, because the client's FIN cannot arrive then.
func (c *conn) awaitDisconnect(done <-chan struct{}) error {
	for c.reader.Buffered() < maxReadAhead {
		err := c.reader.Fill(c.nc)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	ticker := time.NewTicker(closedPollInterval)
	defer ticker.Stop()
	for {
		if _, end := peerClosed(c.raw); end != nil {
			return end
		}
		select {
		case <-ticker.C:
		case <-done:
			return nil
		}
	}
}

// abandoned reports whether the client gave up on the current command before it was executed, that is, whether the client
// has closed the connection and has sent nothing for longer than locks.MaxFindTime. Such a command must not run: a late
// release could delete a lock that the client has acquired again since, and a late acquire would never be released.
//
// A client that closes the connection right after sending its command has not given up. With TLS, however, the command of
// every closed connection counts as abandoned, because closing a TLS connection sends data, which hides how old the command
// is.
func (c *conn) abandoned() bool {
	if c.nc == c.raw && time.Since(c.sentAfter) < locks.MaxFindTime {
		return false // the command is recent, so skip the system calls of peerClosed
	}
	idle, end := peerClosed(c.raw)
	return end != nil && (idle > locks.MaxFindTime || c.nc != c.raw)
}

// keepAlive enables TCP keep-alive, so that the kernel detects a dead client machine within 30 seconds.
func keepAlive(nc net.Conn) {
	if tcp, ok := nc.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
			Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3,
		}) // on failure, RENEW leases of a dead client are merely renewed for longer
	}
}

// newRunID returns a random ID for this Gateway, which INFO reports as run_id.
func newRunID() string {
	var random [20]byte
	_, _ = rand.Read(random[:]) // never returns an error
	return hex.EncodeToString(random[:])
}
