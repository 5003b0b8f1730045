package gateway_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// bulk encodes a command as clients do.
func bulk(args ...string) string {
	var text strings.Builder
	fmt.Fprintf(&text, "*%d\r\n", len(args))
	for _, arg := range args {
		fmt.Fprintf(&text, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return text.String()
}

// Invalid input gets an error in the style of Redis or closes the connection, and leaves no lease.
func TestInvalidInput_GetsErrorAndLeavesNoLease(t *testing.T) {
	// Not parallel: the gateway has a short timeout, which a stall could trigger too early.
	f := newFleet(t)
	s := f.gateway(gateway.WithMaxArgument(2 << 20))
	const silent = "half a command, then nothing"
	shortTimeout := f.gateway(gateway.WithReadTimeout(200 * time.Millisecond)) // separate gateway: under load, any client could hit this timeout
	const proxied = "-ERR Protocol error: the load balancer sends a PROXY header: turn that off (in HAProxy, remove send-proxy)"
	tests := map[string]struct {
		in   string
		want []string // the expected reply lines; "closed" stands for the end of the connection
	}{
		"a binary command":               {bulk("\x00\xff\r\n"), []string{`-ERR unknown command '\x00\xff\r\n'`}},
		"an unknown command":             {bulk("KEYS", "*"), []string{"-ERR unknown command 'KEYS'"}},
		"an empty command":               {bulk("") + bulk("PING"), []string{"-ERR unknown command ''", "+PONG"}},
		"too many arguments":             {"*1025\r\n", []string{"-ERR Protocol error: invalid multibulk length", "closed"}},
		"too large an argument":          {"*2\r\n$4\r\nECHO\r\n$2097153\r\n", []string{"-ERR Protocol error: invalid bulk length: an argument of 2097153 bytes is over 2097152: send less data, or raise --max-argument", "closed"}},
		"an HTTP request":                {"GET / HTTP/1.1\r\nHost: x\r\n\r\n", []string{"-ERR unknown command 'GET'", "-ERR this port speaks the Redis protocol, not HTTP", "closed"}},
		"commands from a web page":       {"POST / HTTP/1.1\r\nHost: x\r\n\r\nLOCK.ACQUIRE job one 1000\r\n", []string{"-ERR this port speaks the Redis protocol, not HTTP", "closed"}},
		"a PROXY header":                 {"PROXY TCP4 10.0.0.1 10.0.0.2 5000 6380\r\nPING\r\n", []string{proxied, "closed"}},
		"a PROXY header, version 2":      {"\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c\x0a\x00\x00\x01\x0a\x00\x00\x02\x13\x88\x18\xecPING\r\n", []string{proxied, "closed"}},
		"garbage":                        {"\x16\x03\x01\x02\x00\x01\r\n*x\r\n", []string{`-ERR unknown command '\x16\x03\x01\x02'`, "-ERR Protocol error: invalid multibulk length", "closed"}},
		silent:                           {"*4\r\n$12\r\nLOCK.ACQUIRE\r\n$3\r\njob", []string{"closed"}},
		"a valid command after an error": {bulk("NOTHING") + bulk("PING"), []string{"-ERR unknown command 'NOTHING'", "+PONG"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			to := s
			if name == silent {
				to = shortTimeout
			}
			l := to.dial()
			l.send(tc.in)
			for _, want := range tc.want {
				if got := l.read(); got != want {
					t.Errorf("got %.80q, want %q", got, want)
				}
			}
		})
	}
	if n := f.keys(); n != 0 || s.Stats().Leases != 0 {
		t.Errorf("invalid input left a lease; %d nodes store a key", n)
	}
	want(t, s.client(), "LOCK.ACQUIRE job one 1000", "1")
}

// A client that sends an oversized value must be able to read the error, instead of seeing only a connection reset.
func TestMaxArgument_ClientGetsErrorReplyForOversizedArgument(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithMaxArgument(2 << 20))
	l := s.dial()
	l.send(bulk("CACHE.SET", "key", strings.Repeat("x", 9<<20), "1000"))
	if got := l.read(); !strings.Contains(got, "an argument of 9437184 bytes is over 2097152") {
		t.Errorf("got %q, want the error for an oversized argument", got)
	}
}

// All clients share a limited amount of memory for large arguments that the gateway has only partly received. Here stalled
// clients use all of that memory. Another client's large command then waits for memory. If the data timeout expires first,
// the client gets BUSY, and its connection stays usable.
func TestLargeArguments_WaitOrGetBusyWhenInputMemoryIsFull(t *testing.T) {
	t.Parallel()
	const most = 128 << 10
	value := strings.Repeat("x", most-len("ECHO"))
	whole := bulk("ECHO", value)
	for name, dataTimeout := range map[string]time.Duration{"others wait": time.Minute, "others are refused": 50 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			s := newFleet(t).gateway(gateway.WithMaxArgument(most), gateway.WithDataTimeout(dataTimeout))
			slow := make([]*rawConn, 8)
			for i := range slow {
				slow[i] = s.dial()
				slow[i].send("PING\r\n" + whole[:len(whole)-3]) // all but the last byte
				if got := slow[i].read(); got != "+PONG" {      // the gateway flushes PONG once it has read all input
					t.Fatal(got)
				}
			}
			other := s.dial()
			other.want("ECHO small", "$5")
			_ = other.read()
			other.send(whole)
			if dataTimeout != time.Minute {
				if got := other.read(); !strings.HasPrefix(got, "-BUSY too many large arguments") {
					t.Errorf("with no memory available: got %q, want BUSY", got)
				}
			}
			slow[0].send(whole[len(whole)-3:])
			if length, text := slow[0].read(), slow[0].read(); length != "$131068" || text != value {
				t.Errorf("the client that completed its command got %q, %.20q, want its echo", length, text)
			}
			if dataTimeout != time.Minute {
				other.send(whole)
			}
			if length, text := other.read(), other.read(); length != "$131068" || text != value {
				t.Errorf("the other client got %q, %.20q, want its echo", length, text)
			}
			for _, l := range slow {
				_ = l.Close()
			}
			testkit.Eventually(t, "the memory is free", func() bool { return gateway.InputMemoryIsFree(s.Gateway) })
		})
	}
}

// Slow clients hold all the memory for large arguments, and avoid the read timeout by sending one byte every few seconds.
// When another client needs that memory, the slow clients must not be able to keep it.
func TestLargeArguments_SlowSendersDoNotStarveOthers(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		const most = 128 << 10
		s := f.gateway(gateway.WithMaxArgument(most), gateway.WithReadTimeout(10*time.Second))
		slow := make([]*rawConn, 8)
		for i := range slow {
			slow[i] = s.dial()
			slow[i].send("*2\r\n$4\r\nECHO\r\n$131000\r\n")
		}
		for range 4 {
			time.Sleep(5 * time.Second)
			for _, l := range slow {
				l.send("x")
			}
		}
		other := s.dial()
		whole := bulk("ECHO", strings.Repeat("x", most-len("ECHO")))
		other.send(whole)
		if got := other.read(); got != "$131068" {
			t.Errorf("the other client got %q, want its echo", got)
		}
	})
}

func TestInvalidInput_RandomBytesDoNotAffectOtherClients(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		garbage := make([]byte, random.IntN(2000))
		for i := range garbage {
			garbage[i] = byte(random.Uint32())
			if random.IntN(8) == 0 {
				garbage[i] = "*$\r\n0129 -"[random.IntN(10)]
			}
		}
		l := s.dial()
		_, _ = l.Write(garbage) // the gateway may already have closed the connection
		_ = l.Close()
	}
	want(t, s.client(), "PING", "PONG")
	testkit.Eventually(t, "the connections that sent garbage are closed", func() bool { return s.Stats().Connections <= 1 })
}

func TestMaxPipeline_DisconnectsClientOverLimit(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithMaxPipeline(3))
	l := s.dial()
	l.send(bulk("PING") + bulk("PING") + bulk("PING"))
	for range 3 {
		_ = l.read()
	}
	l.send(strings.Repeat(bulk("PING"), 4))
	got := []string{l.read(), l.read(), l.read(), l.read(), l.read()}
	if want := []string{"+PONG", "+PONG", "+PONG", "-ERR too many pipelined commands: read the replies more often, or raise --max-pipeline", "closed"}; fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A client that does not read its replies is disconnected, and does not delay others.
func TestWriteTimeout_DisconnectsClientThatDoesNotRead(t *testing.T) {
	// Not parallel: the gateway has a short timeout, which a stall could trigger too early.
	s := newFleet(t).gateway(gateway.WithWriteTimeout(100*time.Millisecond), gateway.WithMaxPipeline(1<<30))
	l := s.dial()
	go func() {
		ask := bulk("ECHO", strings.Repeat("x", 64<<10))
		for {
			if _, err := io.WriteString(l.Conn, ask); err != nil {
				return
			}
		}
	}()
	testkit.Eventually(t, "the client is disconnected", func() bool { return s.Stats().Connected == 1 && s.Stats().Connections == 0 })
	want(t, s.client(), "PING", "PONG")
}

func TestMaxConnections_RejectsClientOverLimit(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithMaxConnections(2))
	first, second := s.dial(), s.dial()
	first.want("PING", "+PONG")
	second.want("PING", "+PONG")
	third := s.dial()
	if got := third.read(); got != "-ERR max number of clients reached" {
		t.Errorf("the third connection read %q, want the max clients error", got)
	}
	_ = first.Close()
	testkit.Eventually(t, "the first connection is closed", func() bool { return s.Stats().Connections == 1 })
	s.dial().want("PING", "+PONG")
}

func TestIdleTimeout_ClosesConnectionUnlessItRenewsALease(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s := f.gateway(gateway.WithIdleTimeout(100 * time.Millisecond))
		tied := s.holder("60000")
		idle := s.dial()
		if got := idle.read(); got != "closed" {
			t.Errorf("the idle connection read %q, want closed", got)
		}
		tied.want("PING", "+PONG")
		tied.want("LOCK.RELEASE job one", ":1")
		if got := tied.read(); got != "closed" {
			t.Errorf("after the release, the connection read %q, want closed", got)
		}
	})
}

// Commands that are pipelined behind a blocked command are executed after that command returns.
func TestPipeline_ContinuesAfterBlockedCommand(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	holder := s.client()
	want(t, holder, "LOCK.ACQUIRE job one 60000", "1")
	l := s.dial()
	l.send("PING\r\nLOCK.ACQUIRE job two 60000 WAIT 60000\r\n")
	if got := l.read(); got != "+PONG" {
		t.Errorf("PING before the blocked command: got %q, want +PONG", got)
	}
	const more = 200
	value := strings.Repeat("x", 4<<10)
	go l.send(strings.Repeat(bulk("ECHO", value), more))
	testkit.Eventually(t, "the command is blocked", func() bool { return s.Stats().Blocked == 1 })
	want(t, holder, "LOCK.RELEASE job one", "1")
	if got := l.read(); got != ":1" {
		t.Errorf("LOCK.ACQUIRE: got %q, want :1", got)
	}
	for range more {
		if length, text := l.read(), l.read(); length != "$4096" || text != value {
			t.Fatalf("ECHO: got %q %.20q, want the value that was sent", length, text)
		}
	}
}

// WithMaxPipeline limits how many commands a client may send ahead of its replies. Before a command with WAIT starts to
// wait, the gateway sends all earlier replies, so the count of pipelined commands restarts at zero.
func TestMaxPipeline_CountRestartsAtEachBlockingCommand(t *testing.T) {
	t.Parallel()
	const commands, ahead = 400, 20
	s := newFleet(t).gateway(gateway.WithMaxPipeline(4 * ahead))
	l := s.dial()
	one := "LOCK.ACQUIRE job one 60000 WAIT 60000\r\n"
	l.send(strings.Repeat(one, ahead))
	for i := range commands {
		if got := l.read(); got != ":1" {
			t.Fatalf("reply %d = %q, want :1", i, got)
		}
		l.send(one)
	}
}

// A client that reads replies while it keeps sending commands never reaches the pipeline limit.
func TestMaxPipeline_AllowsClientThatKeepsReading(t *testing.T) {
	t.Parallel()
	const commands, ahead = 20_000, 500
	s := newFleet(t).gateway(gateway.WithMaxPipeline(2 * ahead))
	l := s.dial()
	room := make(chan struct{}, ahead)
	go func() {
		text := bulk("ECHO", strings.Repeat("x", 44))
		for range commands {
			room <- struct{}{}
			if _, err := io.WriteString(l.Conn, text); err != nil {
				return
			}
		}
	}()
	for i := range commands {
		if length := l.read(); length != "$44" {
			t.Fatalf("reply %d = %q, want $44", i, length)
		}
		_ = l.read()
		<-room
	}
}
