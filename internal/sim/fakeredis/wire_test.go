package fakeredis_test

import (
	"bufio"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A value is a decoded reply.
type value struct {
	kind byte
	text string
	list []value
}

// String formats a value so that different values look different: +OK, $"a", :1, _, *[...].
func (v value) String() string {
	switch v.kind {
	case '$':
		return fmt.Sprintf("$%q", v.text)
	case '*', '%', '>':
		return fmt.Sprintf("%c%v", v.kind, v.list)
	}
	return string(v.kind) + v.text
}

// A respConn sends and receives RESP on a plain connection.
type respConn struct {
	net.Conn
	in *bufio.Reader
}

func newRESPConn(c net.Conn) *respConn { return &respConn{Conn: c, in: bufio.NewReader(c)} }

// request encodes a command like a client.
func request(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b
}

// send sends commands as one message.
func (s *respConn) send(t testing.TB, batch ...[]string) {
	t.Helper()
	var b []byte
	for _, args := range batch {
		b = append(b, request(args...)...)
	}
	if _, err := s.Write(b); err != nil {
		t.Fatalf("sending %q: %v", batch, err)
	}
}

// do sends a command and returns the reply.
func (s *respConn) do(t testing.TB, args ...string) value {
	t.Helper()
	s.send(t, args)
	v, err := s.read()
	if err != nil {
		t.Fatalf("reply to %q: %v", args, err)
	}
	return v
}

// want sends a command and compares the reply with want, which has the format of value.String.
func (s *respConn) want(t testing.TB, want string, args ...string) {
	t.Helper()
	if got := s.do(t, args...).String(); got != want {
		t.Errorf("%q = %s, want %s", args, got, want)
	}
}

// read reads one reply.
func (s *respConn) read() (value, error) {
	if err := s.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return value{}, err
	}
	line, err := s.in.ReadString('\n')
	if err != nil {
		return value{}, err
	}
	v := value{kind: line[0], text: strings.TrimSuffix(line[1:], "\r\n")}
	n := 0
	if strings.IndexByte("$*%>", v.kind) >= 0 {
		if n, err = strconv.Atoi(v.text); err != nil {
			return v, err
		}
	}
	switch {
	case n < 0:
		return value{kind: '_', text: "2"}, nil
	case v.kind == '$':
		b := make([]byte, n+2)
		_, err = io.ReadFull(s.in, b)
		v.text = string(b[:n])
	case v.kind == '%':
		n *= 2
	}
	if v.kind == '*' || v.kind == '%' || v.kind == '>' {
		v.text = ""
		for range n {
			part, err := s.read()
			if err != nil {
				return v, err
			}
			v.list = append(v.list, part)
		}
	}
	return v, err
}

// wantReset requires the connection to be broken.
func wantReset(t testing.TB, c *respConn) {
	t.Helper()
	if v, err := c.read(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("reading gave %v, %v; want a reset", v, err)
	}
}

// dial connects, with a timeout of one second.
func dial(t testing.TB, d interface {
	Dial(ctx context.Context) (net.Conn, error)
},
) *respConn {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	c, err := d.Dial(ctx)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return newRESPConn(c)
}

// sha returns the SHA1 that identifies a script.
func sha(source string) string {
	sum := sha1.Sum([]byte(source))
	return hex.EncodeToString(sum[:])
}
