package gateway_test

import (
	"io"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// fill makes a stream with entries of the given size.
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

// A long reply is the same as that of the data server, however little memory there is for it.
func TestProveLongRepliesArrive(t *testing.T) {
	f := newFleet(t)
	f.fill("long", 60, 100_000)
	f.fill("many", 5_000, 1)
	must(t, f.dataClient().XAdd(t.Context(), &redis.XAddArgs{Stream: "odd", Values: []string{"", "-ERR\r\n$-1\r\n"}}).Err())
	must(t, f.dataClient().XGroupCreate(t.Context(), "odd", "group", "0").Err())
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

// Clients that do not read their long replies do not fill the memory, and others are served.
func TestUnreadRepliesAreLimited(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.fill("long", 150, 100_000)
	s := f.gateway(gateway.WithMaxReplies(1<<20), gateway.WithDataTimeout(3*time.Second))
	silent := make([]*rawConn, 4)
	for i := range silent {
		silent[i] = s.dial()
		silent[i].send("XRANGE long - +\r\n")
	}
	eventually(t, "the gateway gives up on them", func() bool { return s.Stats().Commands == 4 })
	for _, l := range silent {
		_ = l.Conn.(*net.TCPConn).CloseWrite()
		if n, _ := io.Copy(io.Discard, l.in); n >= 15_000_000 {
			t.Errorf("a client that did not read in time gets all %d bytes", n)
		}
	}
	other := s.client()
	eventually(t, "others are served", func() bool { return do(other, "XLEN long") == "150" })
	reader := f.gateway(gateway.WithMaxReplies(1<<20), gateway.WithDataTimeout(time.Minute)).dial()
	reader.send("XRANGE long - +\r\n")
	if n, err := io.CopyN(io.Discard, reader.in, 15_000_000); err != nil {
		t.Errorf("a client that reads gets %d bytes: %v", n, err)
	}
}

// Clients of version 3 do not know the nulls of version 2.
func TestNullsInLongReplies(t *testing.T) {
	l := newFleet(t).gateway().dial()
	for _, step := range [][]string{
		{"XGROUP CREATE stream group 0 MKSTREAM", "+OK"},
		{"XPENDING stream group", "*4", ":0", "$-1", "$-1", "*-1"},
		{"HELLO 3 SETNAME three", "%7"},
	} {
		l.send(step[0] + "\r\n")
		for _, want := range step[1:] {
			if got := l.read(); got != want {
				t.Fatalf("%s: %q, want %q", step[0], got, want)
			}
		}
	}
	l.send("ECHO next\r\nXPENDING stream group\r\n")
	for l.read() != "next" { // the rest of the reply to HELLO
		continue
	}
	for _, want := range []string{"*4", ":0", "_", "_", "_"} {
		if got := l.read(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// Clients of version 2 get neither the maps nor the null of version 3, which a data server's client speaks by default.
func TestMapsInLongReplies(t *testing.T) {
	f := newFleet(t)
	f.protocol = 3
	l := f.gateway().dial()
	for _, step := range [][]string{
		{"XGROUP CREATE stream group 0 MKSTREAM", "+OK"},
		{"XPENDING stream group", "*4", ":0", "$-1", "$-1", "$-1"},
		{"XINFO GROUPS stream", "*1", "*", "$4", "name", "$5", "group"}, // how many fields there are depends on the server
	} {
		l.send(step[0] + "\r\n")
		for _, want := range step[1:] {
			if got := l.read(); !strings.HasPrefix(got, want) {
				t.Fatalf("%s: %q, want %q", step[0], got, want)
			}
		}
	}
}

// A large reply of any command counts towards the memory, so that a client that does not read it is disconnected soon.
func TestAnyLargeReplyIsLimited(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithMaxArgument(64<<20), gateway.WithMaxReplies(1<<20),
		gateway.WithWriteTimeout(time.Hour), gateway.WithDataTimeout(200*time.Millisecond))
	silent := s.dial()
	silent.send(bulk("ECHO", strings.Repeat("x", 16<<20)))
	eventually(t, "the client that does not read is disconnected", func() bool { return s.Stats().Commands == 1 && s.Stats().Connections == 0 })
}

// How many tasks a reply has depends on their size, but each of them arrives once.
func TestLargeTasksComeInPortions(t *testing.T) {
	t.Parallel()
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
				t.Errorf("%s: %d tasks of the %s ones with %d IDs, want %d", command, n, stream, len(ids), want)
			}
		}
	}
}
