//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// latin1 is a name that is not valid UTF-8, and latin1InBase64 its JSON value.
const latin1, latin1InBase64 = "caf\xe9", `"Y2Fm6Q=="`

func TestLockCommands_KeepBytesOfNamesAndArguments(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	f.start(t, "run", "--json", "--wait", "1m", "--ttl", "20s", latin1, "--", "sh", "-c", `printf '%s %s' "$1" "$REDLOCK_NAME"`, "sh", "\x80").
		prints(0, "\x80 "+latin1, `"name_base64":`+latin1InBase64)

	_, err := f.locker.Acquire(t.Context(), latin1)
	testkit.Must(t, err)
	f.start(t, "run", "--ttl", "20s", latin1, "--", "echo", "ran").prints(cli.ExitNotAcquired, "", `"caf\xe9" is held`)
	for _, args := range [][]string{{"status", latin1}, {"list", latin1}, {"release", "--force", latin1}} {
		f.start(t, append(args, "--json")...).ends(0, `"name_base64": `+latin1InBase64, `"the test"`)
	}
	if f.first(t).Exists(t.Context(), latin1).Val() != 0 {
		t.Error("release has left the lock")
	}
}

func TestQueueCommands_KeepBytesOfNames(t *testing.T) {
	t.Parallel()
	q := newMailQueue(t)
	environ := []string{"REDLOCK_DATA=" + q.client.Options().Addr}
	entry := &redis.XAddArgs{Stream: "tq:{" + latin1 + "}:tasks", Values: []string{"payload", "{}", "h:file", latin1}}
	testkit.Must(t, q.client.XAdd(t.Context(), entry).Err())
	start(t, environ, "queue", "list", "--json").ends(0, `"queue_base64": `+latin1InBase64)
	start(t, environ, "queue", "list", "--json", latin1).ends(0, `"queue_base64": `+latin1InBase64, `"aDpmaWxl": `+latin1InBase64)
}

func TestServe_KeepsBytesOfNamesInJSONLog(t *testing.T) {
	t.Parallel()
	g := startGateway(t, nil, "--memory", "--log-level", "debug")
	testkit.Must(t, g.client(t, redis.Options{}).Do(t.Context(), "LOCK.ACQUIRE", latin1, "owner", 60000).Err())
	line := ""
	for !strings.Contains(line, "lock acquired") { // bounded only by the test timeout
		line = g.line(g.stderr)
	}
	if !strings.Contains(line, `"name_base64":`+latin1InBase64) {
		t.Errorf("the log lacks the exact name: %s", line)
	}
}
