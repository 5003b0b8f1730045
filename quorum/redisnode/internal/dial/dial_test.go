package dial

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

const ms = time.Millisecond

// dialing returns a Dialer and a connection that has not been dialed yet. On first use, the connection calls dial with the
// given timeout.
func dialing(t *testing.T, timeout time.Duration, dial Func) (*Dialer, net.Conn) {
	t.Helper()
	d := New(&redis.Options{Dialer: dial, DialTimeout: timeout})
	t.Cleanup(func() { d.Stop(); d.Join() })
	c := d.Conn("tcp", "example.com:1", new(Progress))
	t.Cleanup(func() { _ = c.Close() })
	return d, c
}

// hangingDial blocks until its context is done.
func hangingDial(ctx context.Context, _, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestConn_RepeatsDialErrorWithoutDialingAgain(t *testing.T) {
	broken := errors.New("broken")
	var dials atomic.Int32
	_, c := dialing(t, time.Minute, func(context.Context, string, string) (net.Conn, error) {
		dials.Add(1)
		return nil, broken
	})
	if _, err := c.(*Conn).SyscallConn(); err != nil {
		t.Errorf("SyscallConn before the dial = %v, want nil", err)
	}
	for range 2 {
		_, err := c.Write([]byte("x"))
		if stripped := errors.Unwrap(err); !errors.Is(stripped, broken) {
			t.Errorf("Unwrap(%v) = %v, want the dial's error", err, stripped)
		}
	}
	if n := dials.Load(); n != 1 {
		t.Errorf("%d dials for one connection, want 1", n)
	}
	if _, err := c.(*Conn).SyscallConn(); !errors.Is(err, broken) {
		t.Errorf("SyscallConn after the dial = %v, want the dial's error", err)
	}
}

func TestConn_PendingDialEndsOnDeadlineOrClose(t *testing.T) {
	tests := map[string]struct {
		end  func(*Dialer, net.Conn)
		want error
	}{
		"at the deadline for writing":      {func(_ *Dialer, c net.Conn) { _ = c.SetWriteDeadline(time.Now().Add(ms)) }, os.ErrDeadlineExceeded},
		"at a deadline in the past":        {func(_ *Dialer, c net.Conn) { _ = c.SetDeadline(time.Now().Add(-ms)) }, os.ErrDeadlineExceeded},
		"at the dial timeout":              {func(*Dialer, net.Conn) {}, os.ErrDeadlineExceeded},
		"the connection is closed":         {func(_ *Dialer, c net.Conn) { _ = c.Close() }, net.ErrClosed},
		"the dialer is stopped":            {func(d *Dialer, _ net.Conn) { d.Stop() }, net.ErrClosed},
		"the dialer is stopped and joined": {func(d *Dialer, _ net.Conn) { d.Stop(); d.Join() }, net.ErrClosed},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			d, c := dialing(t, 20*ms, hangingDial)
			tc.end(d, c)
			_, err := c.Write([]byte("x"))
			var network net.Error
			if !errors.Is(err, tc.want) && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("Write: %v, want %v", err, tc.want)
			}
			if timeout := errors.As(err, &network) && network.Timeout(); timeout != errors.Is(tc.want, os.ErrDeadlineExceeded) {
				t.Errorf("%v is a timeout: %v", err, timeout)
			}
		})
	}
}

// A dial may succeed after its timeout, when nobody waits for it any more. Its connection must not leak.
func TestConn_ClosesConnectionThatArrivesAfterTimeout(t *testing.T) {
	ours, theirs := net.Pipe()
	d, c := dialing(t, 20*ms, func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return ours, nil
	})
	if _, err := c.Write([]byte("x")); err == nil {
		t.Fatal("wrote to a connection that came too late")
	}
	_ = d.dials.Wait()
	if _, err := theirs.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the other end of a late connection reads %v, want EOF", err)
	}
}

func TestConn_ForwardsDeadlinesToDialedConnection(t *testing.T) {
	ours, theirs := net.Pipe()
	defer func() { _ = theirs.Close() }()
	_, c := dialing(t, time.Minute, func(context.Context, string, string) (net.Conn, error) { return ours, nil })
	if got := c.RemoteAddr().String() + c.LocalAddr().Network(); got != "example.com:1tcp" {
		t.Errorf("addresses before the dial: %q", got)
	}
	_ = c.SetReadDeadline(time.Now().Add(-ms)) // set before the dial
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read: %v, want a timeout", err)
	}
	if c.RemoteAddr() != ours.RemoteAddr() || c.LocalAddr() != ours.LocalAddr() {
		t.Errorf("addresses after the dial: %v, %v", c.RemoteAddr(), c.LocalAddr())
	}
	_ = c.SetWriteDeadline(time.Now().Add(-ms)) // set after the dial
	if _, err := c.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write: %v, want a timeout", err)
	}
}

// If a server sends a refusal and then closes the connection, Read reports the refusal instead of EOF.
func TestConn_ReportsServersRefusalInsteadOfEOF(t *testing.T) {
	tests := map[string]struct{ first, want string }{
		"too many clients": {"-ERR max number of clients reached\r\n", "ERR max number of clients reached"},
		"protected mode":   {"-DENIED Redis is running in protected mode\r\n", "DENIED Redis is running in protected mode"},
		"a TLS alert":      {"\x15\x03\x01\x00\x02\x02\x46", "the server speaks TLS"},
		"another error":    {"-NOAUTH HELLO must be called\r\n", io.EOF.Error()},
		"no error":         {"+OK\r\n", io.EOF.Error()},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			ours, theirs := net.Pipe()
			_, c := dialing(t, time.Minute, func(context.Context, string, string) (net.Conn, error) { return ours, nil })
			go func() {
				_, _ = io.WriteString(theirs, tc.first)
				_ = theirs.Close()
			}()
			buf := make([]byte, 100)
			if n, err := c.Read(buf); err != nil || string(buf[:n]) != tc.first {
				t.Fatalf("first Read: %q, %v", buf[:n], err)
			}
			if _, err := c.Read(buf); err == nil || err.Error() != tc.want {
				t.Errorf("second Read: %v, want %q", err, tc.want)
			}
		})
	}
}
