package redisnode_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// Most of a lock's cost is the servers' CPU time. This test counts the server's instructions with valgrind (apt install
// valgrind), because that count does not depend on the machine's load:
//
//	REDLOCK_PROVE=1 go test -v -run TestProveLock_StaysWithinServerInstructionBudget ./quorum/redisnode
func TestProveLock_StaysWithinServerInstructionBudget(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	server := startCounted(t)
	node := open(t, &redis.Options{Addr: server.addr})
	for _, tc := range []struct{ keys, rounds, most int }{{1, 400, 150_000}, {8, 100, 62_000}, {64, 20, 50_000}} {
		server.lock(node, tc.keys, 5) // warm up: the first rounds allocate memory and create counters
		before := server.instructions()
		server.lock(node, tc.keys, tc.rounds)
		each := (server.instructions() - before) / (tc.keys * tc.rounds)
		t.Logf("%2d keys in a call: %d instructions to acquire and release one, want at most %d", tc.keys, each, tc.most)
		if each > tc.most {
			t.Errorf("%d keys in a call: %d instructions to acquire and release one, want at most %d", tc.keys, each, tc.most)
		}
	}
}

// A countedServer is a Redis server whose instructions are counted.
type countedServer struct {
	*testing.T
	addr, out         string
	pid, dumps, total int
	// hint is the next token hint. It grows by 1 per acquire instead of following the clock. The script makes an extra write
	// for each second by which the tokens advance, and under valgrind many seconds pass.
	hint uint64
}

func startCounted(t *testing.T) *countedServer {
	t.Helper()
	valgrind, err := exec.LookPath("valgrind")
	testkit.Must(t, err)
	binary, err := exec.LookPath("redis-server")
	testkit.Must(t, err)
	s := &countedServer{T: t, out: filepath.Join(t.TempDir(), "out"), hint: uint64(time.Now().UnixMicro())}
	wrapper := fmt.Sprintf("#!/bin/sh\nexec '%s' --tool=callgrind --callgrind-out-file='%s' '%s' \"$@\"\n", valgrind, s.out, binary)
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "redis-server"), []byte(wrapper), 0o700))
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	server := quorumtest.LockNodes(t, 1, redisserver.WithConfig("--hz", "1"))[0] // minimizes the server's background work
	s.addr, s.pid = server.Addr(), server.PID()
	return s
}

var callgrindTotals = regexp.MustCompile(`(?m)^totals: (\d+)$`)

// instructions returns how many instructions the server has executed.
func (s *countedServer) instructions() int {
	s.Helper()
	if said, err := exec.Command("vgdb", "--pid="+strconv.Itoa(s.pid), "dump").CombinedOutput(); err != nil {
		s.Fatalf("vgdb: %v\n%s", err, said)
	}
	s.dumps++
	dump, err := os.ReadFile(fmt.Sprint(s.out, ".", s.dumps))
	testkit.Must(s, err)
	s.total += number(s.T, string(dump), callgrindTotals.String())
	return s.total
}

// lock acquires and releases the given number of keys in one batch each, and repeats that for the given number of rounds.
// The operations are those that the library sends when no client is waiting.
func (s *countedServer) lock(node *redisnode.Node, keys, rounds int) {
	s.Helper()
	guard := &quorum.Guard{MaxTTL: time.Minute, Size: 5}
	batch := make([]quorum.Op, keys)
	for round := range rounds {
		for i := range batch {
			s.hint++
			batch[i] = quorum.Op{
				Kind: quorum.Acquire, Key: fmt.Sprint("a lock for account ", i), Value: fmt.Sprintf("q8Zt1xW0k3Y-%06d-%04d", round, i),
				TTL: 30 * time.Second, NotAfter: clock.System().Now().Add(time.Minute),
				TokenHint: s.hint, MaxTTL: guard.MaxTTL, Guard: guard,
			}
		}
		s.carryOut(node, batch)
		for i := range batch {
			batch[i] = quorum.Op{Kind: quorum.Release, Key: batch[i].Key, Value: batch[i].Value, Announce: true}
		}
		s.carryOut(node, batch)
	}
}

func (s *countedServer) carryOut(node *redisnode.Node, batch []quorum.Op) {
	s.Helper()
	for _, answer := range node.Ask(s.Context(), batch) {
		wantVerdict(s, answer, quorum.Mine)
	}
}
