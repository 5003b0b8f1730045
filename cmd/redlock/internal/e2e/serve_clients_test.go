//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// python returns the path of a Python with redis-py, or skips the test.
func python(t testing.TB) string {
	t.Helper()
	for _, binary := range []string{"/usr/bin/python3", "python3"} {
		if exec.CommandContext(t.Context(), binary, "-c", "import redis").Run() == nil {
			return binary
		}
	}
	testkit.SkipOutsideCI(t, "this test needs Python with redis-py (apt install python3-redis, pip install redis)")
	return ""
}

// testdata/guide/clients.py sends the commands of the gateway guide with redis-py, and checks the replies.
func TestServe_DocumentedCommandsWorkWithRedisPy(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	binary, g := python(t), startGateway(t, nil)
	out, err := exec.CommandContext(t.Context(), binary, "testdata/guide/clients.py", "127.0.0.1", port(g.ready.Listen)).CombinedOutput()
	if err != nil || string(out) != "as expected\n" {
		t.Errorf("clients.py failed: %v\n%s", err, out)
	}
}

// go-redis can parse the gateway's replies in RESP2 and RESP3, including those that imitate a Redis command, such as
// XREADGROUP.
func TestServe_RepliesParseInGoRedis(t *testing.T) {
	t.Parallel()
	g := startGateway(t, nil, "--memory")
	for _, protocol := range []int{2, 3} {
		ctx, c := t.Context(), g.client(t, redis.Options{Protocol: protocol, ClientName: "guide"})
		stream := fmt.Sprint("tasks:", protocol)
		wantSays(t, c, "XGROUP CREATE "+stream+" workers $ MKSTREAM", "OK")
		id := says(c, "TASK.PUBLISH "+stream+" payload")
		read := redis.NewXStreamSliceCmd(ctx, "TASK.CONSUME", "workers", "w", stream, 10, 1000)
		_ = c.Process(ctx, read)
		pending, info, commands := c.XPending(ctx, stream, "workers"), c.XInfoStream(ctx, stream), c.Command(ctx)
		err := errors.Join(read.Err(), pending.Err(), info.Err(), commands.Err())
		if err != nil || read.Val()[0].Messages[0].ID != id || pending.Val().Count != 1 || info.Val().Length != 1 || commands.Val()["lock.acquire"].Arity != -4 {
			t.Errorf("protocol %d: %v, %v, %v, %v, %v", protocol, err, read, pending, info, commands.Val()["lock.acquire"])
		}
		wantSays(t, c, "LOCK.ACQUIRE job one 30000", "1")
		status := c.Do(ctx, "LOCK.STATUS", "job")
		if m, is := status.Val().(map[any]any); is != (protocol == 3) || is && m["owner"] != "one" {
			t.Errorf("protocol %d: LOCK.STATUS: %v", protocol, status)
		}
		wantSays(t, c, "CLIENT GETNAME", "guide")
	}
}
