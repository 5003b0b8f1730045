package taskqueue_test

import (
	"bufio"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript/scripttest"
)

// A monitor observes every command that a server runs, and counts the writes of leaders.
type monitor struct {
	mu       sync.Mutex
	token    uint64 // token is the fencing token of the script that is running
	newest   uint64 // the newest token that has written
	tokens   map[uint64]bool
	accepted int // writes with a token older than the newest
	writes   int
	ended    chan struct{} // ended is closed when the monitor has seen endMarker
}

// endMarker is sent to the server with ECHO after the last command to observe.
const endMarker = "the last word"

func newMonitor(t testing.TB, addr string) *monitor {
	t.Helper()
	m := &monitor{tokens: make(map[uint64]bool), ended: make(chan struct{})}
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
	testkit.Must(t, err)
	_, err = conn.Write([]byte("MONITOR\r\n"))
	testkit.Must(t, err)
	lines := bufio.NewScanner(conn)
	lines.Scan() // the reply to MONITOR
	var reader sync.WaitGroup
	reader.Go(func() {
		for lines.Scan() {
			m.see(lines.Text())
		}
	})
	t.Cleanup(reader.Wait)
	t.Cleanup(func() { _ = conn.Close() })
	return m
}

// see processes one line of MONITOR output: a script call, or a command within a script.
func (m *monitor) see(line string) {
	source, words := scripttest.ParseMonitored(line)
	if len(words) == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	command := strings.ToLower(words[0])
	if command == "echo" && words[1] == endMarker {
		close(m.ended)
		return
	}
	if !strings.Contains(source, " lua]") {
		m.token = tokenOf(command, words)
		return
	}
	switch command {
	case "set", "xadd", "zrem", "xtrim", "hset", "xgroup", "xdel":
	default:
		return
	}
	if m.token == 0 {
		return // not a leader's script
	}
	m.writes++
	if m.token < m.newest {
		m.accepted++
	}
	m.newest = max(m.newest, m.token)
	m.tokens[m.token] = true
}

// tokenOf returns the token in a script call whose first key is the fence: the first argument after the keys.
func tokenOf(command string, words []string) uint64 {
	if !strings.HasPrefix(command, "eval") || len(words) < 5 || !strings.HasSuffix(words[3], ":fence") {
		return 0
	}
	keys, _ := strconv.Atoi(words[2])
	if len(words) <= 3+keys {
		return 0
	}
	token, _ := strconv.ParseUint(words[3+keys], 10, 64)
	return token
}

// verdict waits until all commands so far are processed, and returns the totals. It can be called once.
func (m *monitor) verdict(t testing.TB, c redis.UniversalClient) (terms, writes, accepted int) {
	t.Helper()
	testkit.Must(t, c.Echo(t.Context(), endMarker).Err())
	<-m.ended
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.tokens), m.writes, m.accepted
}
