package gateway_test

import (
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// fill creates a stream with entries of the given size.
func (f *fleet) fill(stream string, entries, size int) {
	f.Helper()
	pipe := f.dataClient().Pipeline()
	for range entries {
		pipe.XAdd(f.Context(), &redis.XAddArgs{Stream: stream, Values: []string{"field", strings.Repeat("x", size)}})
	}
	if _, err := pipe.Exec(f.Context()); err != nil {
		f.Fatal(err)
	}
}

// A forwarded reply must equal the data server's reply byte for byte, even if the gateway has no memory to buffer it.
func TestProveForwardedReply_MatchesDataServerAtAnyMemoryLimit(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.fill("long", 60, 100_000)
	f.fill("many", 5_000, 1)
	testkit.Must(t, f.dataClient().XAdd(t.Context(), &redis.XAddArgs{Stream: "odd", Values: []string{"", "-ERR\r\n$-1\r\n"}}).Err())
	testkit.Must(t, f.dataClient().XGroupCreate(t.Context(), "odd", "group", "0").Err())
	patient := gateway.WithDataTimeout(time.Minute)
	gateways := map[string]*testGateway{"all of it fits": f.gateway(patient), "nothing fits": f.gateway(patient, gateway.WithMaxReplies(0))}
	direct := &testGateway{fleet: f, addr: f.data}
	for name, s := range gateways {
		t.Run(name, func(t *testing.T) {
			for _, command := range []string{
				"XRANGE long - +", "XREVRANGE long + -", "XRANGE many - +", "XRANGE odd - +", "XRANGE missing - +",
				"XRANGE many - + COUNT 2", "XRANGE many wrong +", "XRANGE many - + COUNT",
				"XINFO STREAM many FULL COUNT 0", "XINFO STREAM missing", "XINFO GROUPS odd", "XPENDING odd group", "XPENDING odd group - + 10",
			} {
				const end = "$3\r\nend\r\n"
				replies := make([]string, 2)
				for i, to := range []*testGateway{s, direct} {
					l := to.dial()
					l.send("ECHO before\r\n" + command + "\r\nECHO end\r\n")
					var reply strings.Builder
					for !strings.HasSuffix(reply.String(), end) {
						line, err := l.in.ReadString('\n')
						if err != nil {
							t.Fatalf("%s: %v after %d bytes", command, err, reply.Len())
						}
						reply.WriteString(line)
					}
					replies[i] = reply.String()
				}
				if replies[0] != replies[1] {
					t.Errorf("%s: %d bytes, %.80q, want %d, %.80q", command, len(replies[0]), replies[0], len(replies[1]), replies[1])
				}
			}
		})
	}
}

// Clients that do not read their large replies are cut off, so they cannot exhaust the memory or block other clients.
func TestMaxReplies_TruncatesLargeRepliesOfClientsThatDoNotRead(t *testing.T) {
	// Not parallel: the test keeps the processors busy, which could make other tests time out.
	f := newFleet(t)
	f.fill("long", 150, 100_000)
	s := f.gateway(gateway.WithMaxReplies(1<<20), gateway.WithDataTimeout(3*time.Second))
	silent := make([]*rawConn, 4)
	for i := range silent {
		silent[i] = s.dial()
		silent[i].send("XRANGE long - +\r\n")
	}
	testkit.Eventually(t, "the gateway abandons the unread replies", func() bool { return s.Stats().Commands == 4 })
	for _, l := range silent {
		_ = l.Conn.(*net.TCPConn).CloseWrite()
		if n, _ := io.Copy(io.Discard, l.in); n >= 15_000_000 {
			t.Errorf("a client that did not read in time got all %d bytes, want a truncated reply", n)
		}
	}
	other := s.client()
	testkit.Eventually(t, "others are served", func() bool { return do(other, "XLEN long") == "150" })
	reader := f.gateway(gateway.WithMaxReplies(1<<20), gateway.WithDataTimeout(time.Minute)).dial()
	reader.send("XRANGE long - +\r\n")
	if n, err := io.CopyN(io.Discard, reader.in, 15_000_000); err != nil {
		t.Errorf("a client that reads got only %d bytes: %v", n, err)
	}
}

// RESP3 clients do not understand RESP2 nulls, so the gateway converts the nulls in replies from a RESP2 data server.
func TestForwardedReply_ConvertsNullsToRESP3(t *testing.T) {
	t.Parallel()
	l := newFleet(t).gateway().dial()
	for _, step := range [][]string{
		{"XGROUP CREATE stream group 0 MKSTREAM", "+OK"},
		{"XPENDING stream group", "*4", ":0", "$-1", "$-1", "*-1"},
		{"HELLO 3 SETNAME three", "%7"},
	} {
		l.send(step[0] + "\r\n")
		for _, want := range step[1:] {
			if got := l.read(); got != want {
				t.Fatalf("%s: got %q, want %q", step[0], got, want)
			}
		}
	}
	l.send("ECHO next\r\nXPENDING stream group\r\n")
	for l.read() != "next" { // skip the rest of the reply to HELLO
		continue
	}
	for _, want := range []string{"*4", ":0", "_", "_", "_"} {
		if got := l.read(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// go-redis talks to the data server in RESP3 by default. RESP2 clients must not receive RESP3 maps or nulls.
func TestForwardedReply_ConvertsMapsAndNullsToRESP2(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.protocol = 3
	l := f.gateway().dial()
	for _, step := range [][]string{
		{"XGROUP CREATE stream group 0 MKSTREAM", "+OK"},
		{"XPENDING stream group", "*4", ":0", "$-1", "$-1", "$-1"},
		{"XINFO GROUPS stream", "*1", "*", "$4", "name", "$5", "group"}, // the number of fields depends on the Redis version
	} {
		l.send(step[0] + "\r\n")
		for _, want := range step[1:] {
			if got := l.read(); !strings.HasPrefix(got, want) {
				t.Fatalf("%s: got %q, want %q", step[0], got, want)
			}
		}
	}
}

// The memory limit covers large replies of every command, not only forwarded ones. A client that does not read such a reply is
// disconnected long before the write timeout.
func TestMaxReplies_DisconnectsClientThatDoesNotReadLargeEchoReply(t *testing.T) {
	// Not parallel: the test keeps the processors busy, which could make other tests time out.
	s := newFleet(t).gateway(gateway.WithMaxArgument(64<<20), gateway.WithMaxReplies(1<<20),
		gateway.WithWriteTimeout(time.Hour), gateway.WithDataTimeout(200*time.Millisecond))
	silent := s.dial()
	silent.send(bulk("ECHO", strings.Repeat("x", 16<<20)))
	testkit.Eventually(t, "the client that does not read is disconnected", func() bool { return s.Stats().Commands == 1 && s.Stats().Connections == 0 })
}

// TASK.CONSUME and TASK.RECLAIM return fewer tasks than requested if the tasks are large. No task appears twice in a reply.
func TestTaskReplies_HoldFewerTasksWhenTasksAreLarge(t *testing.T) {
	// Not parallel: the test keeps the processors busy, which could make other tests time out.
	f := newFleet(t)
	f.fill("large", 20, 1_100_000)
	f.fill("small", 300, 10)
	c := f.gateway(gateway.WithDataTimeout(time.Minute)).client()
	for i, command := range []string{"TASK.CONSUME group one % 250 0", "TASK.RECLAIM group two % dead 1 250 9"} {
		if i == 1 {
			awaitIdle(t, c, "large", "group", 16)
			awaitIdle(t, c, "small", "group", 250)
		}
		for stream, want := range map[string]int{"large": []int{16, 4}[i], "small": 250} {
			got := strings.ReplaceAll(do(c, strings.Replace(command, "%", stream, 1)), strings.Repeat("x", 1000), "")
			ids := map[string]bool{}
			for _, id := range regexp.MustCompile(`\d{13}-\d+`).FindAllString(got, -1) {
				ids[id] = true
			}
			if n := strings.Count(got, "field"); n != want || len(ids) != want {
				t.Errorf("%s: got %d tasks from stream %s with %d distinct IDs, want %d", command, n, stream, len(ids), want)
			}
		}
	}
}
