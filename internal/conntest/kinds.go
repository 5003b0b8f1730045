// Package conntest gives tests every kind of connection that an application's Dialer may return, and a relay that causes faults on
// those connections.
package conntest

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A Kind is one kind of connection.
type Kind struct {
	name string
	// network is "tcp" or "unix", or "" for a net.Pipe.
	network string
	// wrap, if not nil, is applied to the client's end, below TLS.
	wrap func(net.Conn) net.Conn
	tls  bool
	// rejectsDeadlines is true if a go-redis client works only with its deadlines turned off.
	rejectsDeadlines bool
}

// Pipe is the kind of a plain net.Pipe.
var Pipe = Kind{name: "net.Pipe"}

// Kinds returns all kinds, each with and without TLS. Those without deadlines are built on a net.Pipe, because it has no buffer:
// every write to a frozen server blocks.
func Kinds() (kinds []Kind) {
	for _, k := range []Kind{
		{name: "TCP", network: "tcp"},
		{name: "Unix socket", network: "unix"},
		{name: "wrapper", network: "tcp", wrap: func(c net.Conn) net.Conn { return struct{ net.Conn }{c} }},
		Pipe,
		{name: "ignored deadlines", wrap: func(c net.Conn) net.Conn { return noDeadlines{c, nil} }},
		{name: "failing deadlines", wrap: func(c net.Conn) net.Conn { return noDeadlines{c, errNoDeadlines} }, rejectsDeadlines: true},
	} {
		secure := k
		secure.name, secure.tls = "TLS over "+k.name, true
		kinds = append(kinds, k, secure)
	}
	return kinds
}

func (k Kind) String() string { return k.name }

// InMemory reports whether the kind uses no socket, so that its tests run in virtual time.
func (k Kind) InMemory() bool { return k.network == "" }

// Run runs test as a subtest of t, in a synctest bubble if the kind is in memory.
func (k Kind) Run(t *testing.T, event string, test func(*testing.T)) {
	t.Run(event+"/"+k.name, func(t *testing.T) {
		if k.InMemory() {
			synctest.Test(t, test)
		} else {
			test(t)
		}
	})
}

var errNoDeadlines = errors.New("deadline not supported")

// noDeadlines is a connection without deadlines, such as a channel of an SSH tunnel. Its deadline methods return err.
type noDeadlines struct {
	net.Conn
	err error
}

func (c noDeadlines) SetDeadline(time.Time) error      { return c.err }
func (c noDeadlines) SetReadDeadline(time.Time) error  { return c.err }
func (c noDeadlines) SetWriteDeadline(time.Time) error { return c.err }
