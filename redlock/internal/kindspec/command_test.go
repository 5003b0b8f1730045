package kindspec_test

// This file has the scenarios for the command redlock run.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// program is the path of the command that TestProveCommand_MatchesSpecification has built.
var program string

func TestProveCommand_MatchesSpecification(t *testing.T) {
	program = buildCommand(t)
	for _, s := range states {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			checkOnServers(t, command, s)
		})
	}
}

func buildCommand(t *testing.T) string {
	const source = "../../../cmd/redlock"
	// go test reuses a cached result unless a file that the test process itself has opened changes. The walk opens the
	// command's source directories, so that a change to the command makes this test run again.
	testkit.Must(t, filepath.WalkDir(source, func(_ string, _ fs.DirEntry, err error) error { return err }))
	path := filepath.Join(t.TempDir(), "redlock")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", path, source).CombinedOutput(); err != nil {
		t.Fatalf("building the command: %v\n%s", err, out)
	}
	return path
}

// startRun starts redlock run for the cell's kind. The channel receives the outcome when the process has exited.
func (c *cell) startRun(flags ...string) <-chan string {
	args := slices.Concat([]string{"run", "--json", "--ttl", ttl.String(), "--max-ttl", maxTTL.String()}, strings.Fields(c.kind.flags), flags)
	for _, name := range c.names(c.kind)[1:] {
		args = append(args, "--also", name)
	}
	cmd := exec.CommandContext(c.ctx, program, append(args, c.name, "--", "echo", "ran")...)
	cmd.Env = append(os.Environ(), "REDLOCK_NODES="+strings.Join(c.urls, ","), "GORACE=atexit_sleep_ms=0")
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	c.must("starting redlock run", cmd.Start())
	outcome := make(chan string, 1)
	go func() {
		_ = cmd.Wait() // the exit code is part of the outcome
		c.notes.add(stderr.String())
		work := strings.TrimSpace(stdout.String())
		if work == "" {
			work = "did not run" + reasonIn(stderr.String())
		}
		outcome <- fmt.Sprintf("%s, exit code %d", work, cmd.ProcessState.ExitCode())
	}()
	return outcome
}

// reasonIn returns the reason for a refusal from the command's JSON log, in parentheses, or "".
func reasonIn(log string) string {
	for line := range strings.Lines(log) {
		var event struct{ Reason string }
		if json.Unmarshal([]byte(line), &event) == nil && event.Reason != "" {
			return " (" + event.Reason + ")"
		}
	}
	return ""
}

// server returns a client of the server behind the node with this index.
func (c *cell) server(node int) *redis.Client {
	address, _, _ := strings.Cut(strings.TrimPrefix(c.urls[node], "redis://"), "?")
	server := redis.NewClient(&redis.Options{Addr: address, ReadTimeout: time.Minute})
	c.t.Cleanup(func() { _ = server.Close() })
	return server
}

func runFree(c *cell) string { return <-c.startRun() + c.thenFree() }

func runHeld(flags ...string) func(*cell) string {
	return func(c *cell) string {
		c.rival().occupy(0)
		return <-c.startRun(flags...)
	}
}

func runAfterRelease(c *cell) string {
	held := c.rival().occupy(0)
	server := c.server(len(c.urls) - 1)
	outcome := c.startRun("--wait", "1m")
	c.await("the command waits", func() bool {
		return len(outcome) > 0 || len(server.Keys(c.ctx, "redlock:*since:*"+c.name+"*").Val()) > 0 // the lock's waiter list
	})
	if len(outcome) > 0 {
		return "did not wait; " + <-outcome
	}
	c.release(held)
	return <-outcome
}

// runAfterSplitVote makes the command's first attempt end in a split vote. Processes cannot be started at the same
// instant, so the test simulates the competitors: it writes the lock's keys to every healthy server but one, with a
// different value on each. The test deletes these keys as soon as the command deletes the keys of its own failed attempt.
// A frozen server can delay the command's cleanup. In that case the test deletes its keys earlier, after 200 ms, so that
// the command's next attempt does not race with the deletion.
func runAfterSplitVote(c *cell) string {
	if len(c.voters) == 0 {
		return <-c.startRun()
	}
	keys := c.names(c.kind)
	for slot := 1; slot < c.kind.holders; slot++ {
		keys = append(keys, redlock.PermitName(c.name, slot))
	}
	var contested []*redis.Client
	for _, node := range c.otherVoters(1) {
		server := c.server(node)
		contested = append(contested, server)
		for _, key := range keys {
			c.must("SET", server.Set(c.ctx, key, fmt.Sprint("competitor-", node), ttl).Err())
		}
	}
	changes := c.watchKeys(c.server(c.voters[0]))
	outcome := c.startRun()
	var delayed <-chan time.Time
	for undone := false; !undone; {
		select {
		case change := <-changes:
			if slices.Contains(keys, change.Payload) {
				undone, delayed = strings.HasSuffix(change.Channel, ":del"), time.After(200*time.Millisecond)
			}
		case <-delayed:
			undone = true
		case result := <-outcome:
			return result
		}
	}
	for _, server := range contested {
		c.must("DEL", server.Del(c.ctx, keys...).Err())
	}
	return <-outcome
}

// watchKeys returns a channel with a message for each change of a key on the server. The payload is the key.
func (c *cell) watchKeys(server *redis.Client) <-chan *redis.Message {
	c.must("CONFIG SET", server.ConfigSet(c.ctx, "notify-keyspace-events", "EA").Err())
	subscription := server.PSubscribe(c.ctx, "__keyevent@0__:*")
	c.t.Cleanup(func() { _ = subscription.Close() })
	_, err := subscription.Receive(c.ctx)
	c.must("PSUBSCRIBE", err)
	return subscription.Channel(redis.WithChannelSize(10_000))
}
