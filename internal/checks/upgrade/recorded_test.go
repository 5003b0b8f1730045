package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// Each folder in testdata holds the data that one release stored on three lock nodes and a data server. There is one file
// per server, with the commands that restore its keys, as Redis writes them to its append-only file. facts.json holds the
// time of the recording and the Facts of each case.

// recordedID is the id with which the cases in inherited were recorded.
const recordedID = "recorded"

type recording struct {
	Unix  int64 // when it was made, in milliseconds
	Facts map[string]Facts
}

// This version can use the data that any earlier release stored, with the ACL user that the release documented in
// docs/servers.md.
func TestDataStoredByEarlierReleases_IsUsableByCurrentVersion(t *testing.T) {
	if doctest.Updating() {
		record(t)
	}
	for _, folder := range glob(t, "testdata/*") {
		t.Run(filepath.Base(folder), func(t *testing.T) {
			t.Parallel()
			openRecording(t, folder)
		})
	}
}

func openRecording(t *testing.T, folder string) {
	t.Helper()
	var r recording
	if err := json.Unmarshal(read(t, filepath.Join(folder, factsFile)), &r); err != nil {
		t.Fatal(err)
	}
	s := newServers(t, quorumtest.Fleet(t, 3), filepath.Join(folder, documentedUser))
	for i, address := range append(slices.Clone(s.addresses.Nodes), s.addresses.Data) {
		options, err := redis.ParseURL(address)
		if err != nil {
			t.Fatal(err)
		}
		restore(t, connect(t, options.Addr), nodeFile(folder, i), time.Since(time.UnixMilli(r.Unix)))
	}
	present := startPresent(t, s.addresses)
	if states := call[[]string](present, "Locks.Voting", None{}); !slices.Equal(states, []string{"restarted", "restarted", "restarted"}) {
		t.Errorf("node states = %q, want all restarted, because the data comes from other server processes", states)
	}
	call[None](present, "Locks.Bootstrap", None{})
	for _, subject := range slices.Sorted(maps.Keys(r.Facts)) { // earlier releases have fewer subjects
		t.Run(subject, func(t *testing.T) { inherited[subject].find(present.in(t), recordedID, r.Facts[subject]) })
	}
	s.checkDenials(t)
}

const factsFile = "facts.json"

func nodeFile(folder string, i int) string { return fmt.Sprintf("%s/%d.redis", folder, i+1) }

// restore sends the commands in a file to a server. It postpones each expiry by the age of the recording.
func restore(t *testing.T, server *redis.Client, file string, age time.Duration) {
	t.Helper()
	for line := range strings.Lines(string(read(t, file))) {
		var words []any
		for rest := strings.TrimSpace(line); rest != ""; rest = strings.TrimSpace(rest) {
			quoted, err := strconv.QuotedPrefix(rest)
			if err != nil {
				t.Fatalf("%s: %v in %s", file, err, rest)
			}
			word, _ := strconv.Unquote(quoted)
			words, rest = append(words, word), rest[len(quoted):]
		}
		if words[0] == "PEXPIREAT" {
			at, err := strconv.ParseInt(words[2].(string), 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			words[2] = at + age.Milliseconds()
		}
		if err := server.Do(t.Context(), words...).Err(); err != nil {
			t.Fatalf("%s: %v: %v", file, words, err)
		}
	}
}

// record lets the released client store its data on new servers, and writes that data to testdata.
func record(t *testing.T) {
	t.Helper()
	nodes := quorumtest.LockNodes(t, 3)
	nodes = append(nodes, quorumtest.RedisServer(t))
	at := Addresses{Data: "redis://" + nodes[3].Addr()}
	for _, node := range nodes[:3] {
		at.Nodes = append(at.Nodes, "redis://"+node.Addr())
	}
	released := startReleased(t, at)
	r := recording{Facts: make(map[string]Facts)}
	for _, subject := range slices.Sorted(maps.Keys(inherited)) {
		r.Facts[subject] = inherited[subject].leave(released, recordedID)
	}
	r.Unix = time.Now().UnixMilli()
	for i, node := range nodes {
		write(t, nodeFile(releaseData, i), commands(t, connect(t, node.Addr())))
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(releaseData, factsFile), append(text, '\n'))
}

// commands returns the commands that restore a server's keys, one per line.
func commands(t *testing.T, server *redis.Client) []byte {
	t.Helper()
	for _, setting := range []string{"aof-use-rdb-preamble no", "appendonly yes"} {
		name, value, _ := strings.Cut(setting, " ")
		if err := server.ConfigSet(t.Context(), name, value).Err(); err != nil {
			t.Fatal(err)
		}
	}
	for !strings.Contains(server.Info(t.Context(), "persistence").Val(), "aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0") {
		time.Sleep(time.Millisecond)
	}
	files := glob(t, server.ConfigGet(t.Context(), "dir").Val()["dir"]+"/appendonlydir/*.base.aof")
	if len(files) != 1 {
		t.Fatalf("the append-only files are %q", files)
	}
	var out bytes.Buffer
	in := bufio.NewReader(bytes.NewReader(read(t, files[0])))
	for count := 0; ; {
		if _, err := in.Peek(1); err != nil {
			return out.Bytes()
		}
		if _, err := fmt.Fscanf(in, "*%d\r\n", &count); err != nil {
			t.Fatal(err)
		}
		for i := range count {
			size := 0
			if _, err := fmt.Fscanf(in, "$%d\r\n", &size); err != nil {
				t.Fatal(err)
			}
			word := make([]byte, size+2)
			if _, err := io.ReadFull(in, word); err != nil {
				t.Fatal(err)
			}
			_, _ = fmt.Fprint(&out, map[bool]string{true: " "}[i > 0], strconv.Quote(string(word[:size])))
		}
		_, _ = fmt.Fprintln(&out)
	}
}
