package redisnode_test

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The tests in this file check behavior of INFO that term.lua relies on, but that Redis does not document. "make versions"
// runs them on each version of Redis and Valkey. The tests act as the replicas, so they control when a replication link (a
// replica's connection to the primary) attaches and which offset it acknowledges.

// A replicationInfo is what one reply of INFO says about the links of a primary.
type replicationInfo struct {
	fields map[string]string
	// ports, states and offsets have one element per replication link, in the order in which INFO lists the links.
	ports, states, offsets []string
}

var linkLine = regexp.MustCompile(`slave\d+:ip=[^,]*,port=(\d+),state=(\w+),offset=(\d+),lag=\d+`)

func readReplication(t *testing.T, primary *redis.Client) replicationInfo {
	t.Helper()
	text, err := primary.Info(t.Context()).Result()
	testkit.Must(t, err)
	info := replicationInfo{fields: make(map[string]string)}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		info.fields[name] = value
		if m := linkLine.FindStringSubmatch(line); m != nil {
			info.ports, info.states, info.offsets = append(info.ports, m[1]), append(info.states, m[2]), append(info.offsets, m[3])
		}
	}
	return info
}

// number returns the leading integer of a field.
func (r replicationInfo) number(field string) int {
	whole, _, _ := strings.Cut(r.fields[field], ".")
	n, _ := strconv.Atoi(whole) // a missing field counts as 0
	return n
}

func (r replicationInfo) attachments() int {
	return r.number("sync_full") + r.number("sync_partial_ok")
}

// attachLink connects as a replica that announces the given port, and sends the commands. It returns once the primary has
// executed them.
func attachLink(t *testing.T, primary *redis.Client, port string, commands ...string) net.Conn {
	t.Helper()
	before := psyncCalls(t, primary)
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", primary.Options().Addr)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	// Read the reply to each command before sending the next one, because Redis refuses PSYNC while replies are unread.
	for i, command := range append([]string{"REPLCONF listening-port " + port}, commands...) {
		_, err = io.WriteString(conn, command+"\r\n")
		testkit.Must(t, err)
		if i < len(commands) {
			_, err = io.ReadFull(conn, make([]byte, len("+OK\r\n")))
			testkit.Must(t, err)
		}
	}
	testkit.Eventually(t, "PSYNC is executed", func() bool { return psyncCalls(t, primary) != before })
	return conn
}

func psyncCalls(t *testing.T, primary *redis.Client) string {
	return primary.InfoMap(t.Context(), "commandstats").Item("Commandstats", "cmdstat_psync")
}

func TestRedisInfo_ListsReplicasInOrderOfAttachment(t *testing.T) {
	t.Parallel()
	_, primary, _ := serve(t, redisserver.WithConfig("--repl-diskless-sync", "no"))
	attachments := 0
	wantLinks := func(ports ...string) replicationInfo {
		t.Helper()
		var info replicationInfo
		testkit.Eventually(t, "all links are online", func() bool {
			info = readReplication(t, primary)
			return slices.Equal(info.states, slices.Repeat([]string{"online"}, len(ports)))
		})
		if !slices.Equal(info.ports, ports) || info.attachments() != attachments {
			t.Fatalf("INFO lists %v and counts %d attachments, want %v and %d", info.ports, info.attachments(), ports, attachments)
		}
		return info
	}
	attach := func(port, psync string) net.Conn {
		attachments++
		return attachLink(t, primary, port, psync)
	}

	first := attach("21002", "PSYNC ? -1")
	info := wantLinks("21002")
	if info.number("redis_version") >= 8 && info.number("total_forks") == 0 {
		t.Error("total_forks does not count the snapshot for a replica")
	}
	partial := fmt.Sprint("PSYNC ", info.fields["master_replid"], " ", info.number("master_repl_offset")+1)
	attach("21003", partial)
	last := attach("21001", partial)
	wantLinks("21002", "21003", "21001")
	testkit.Must(t, first.Close())
	wantLinks("21003", "21001")
	attach("21002", partial)
	if info = wantLinks("21003", "21001", "21002"); info.number("sync_partial_ok") != 3 {
		t.Errorf("sync_partial_ok is %d, want 3", info.number("sync_partial_ok"))
	}

	// A link's offset is what that link has acknowledged, and not what the primary has sent.
	testkit.Must(t, primary.Set(t.Context(), "key", "value", 0).Err())
	_, err := io.WriteString(last, "REPLCONF ACK 7\r\n")
	testkit.Must(t, err)
	testkit.Eventually(t, "the acknowledgement arrives", func() bool { return slices.Contains(readReplication(t, primary).offsets, "7") })
	if info = wantLinks("21003", "21001", "21002"); !slices.Equal(info.offsets, []string{"0", "7", "0"}) {
		t.Errorf("the offsets are %v, want 0, 7 and 0", info.offsets)
	}
}

// The simulated replica announces that it can fetch the snapshot on a second connection. Such a replica opens its main
// connection first, and INFO may list that connection before the sync counters include it. term.lua assumes that this
// happens only on Redis 8 and later, and only while the connection is in the state wait_bgsave.
func TestRedisInfo_BeforeRedis8CountsSyncOfEveryListedReplica(t *testing.T) {
	t.Parallel()
	_, primary, _ := serve(t, redisserver.WithConfig("--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "1000"))
	_ = primary.ConfigSet(t.Context(), "dual-channel-replication-enabled", "yes").Err() // only Valkey has this setting
	attachLink(t, primary, "21001", "REPLCONF capa eof capa psync2 capa rdb-channel-repl capa dual-channel", "PSYNC ? -1")
	info := readReplication(t, primary)
	if len(info.ports) > 0 && !slices.Equal(info.states, []string{"wait_bgsave"}) {
		t.Errorf("before any snapshot, the links are in the states %v, want wait_bgsave", info.states)
	}
	if len(info.ports) > info.attachments() && info.number("redis_version") < 8 {
		t.Errorf("version %s lists a link that it has not counted", info.fields["redis_version"])
	}
}
