package redisnode_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A refusingConn behaves like a proxy that replies with an error to each script that contains certain words.
type refusingConn struct {
	net.Conn
	words, reply string
}

func (c refusingConn) Write(command []byte) (int, error) {
	if !bytes.Contains(command, []byte("\r\neval\r\n")) || !bytes.Contains(command, []byte(c.words)) {
		return c.Conn.Write(command)
	}
	script := fmt.Sprintf("return {err = %q}", c.reply)
	_, err := fmt.Fprintf(c.Conn, "*3\r\n$4\r\neval\r\n$%d\r\n%s\r\n$1\r\n0\r\n", len(script), script)
	return len(command), err
}

func TestGuard_DistinguishesUnsupportedServerFromOutage(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		words, reply string
		unsupported  bool
	}{
		"INFO is not allowed in scripts": {"'INFO'", "ERR This Redis command is not allowed from script", true},
		"a proxy has its own wording":    {"'INFO'", "forbidden call in Lua", true},
		"INFO lacks run_id":              {"run_id", "ERR INFO does not report run_id and uptime_in_seconds", true},
		"INFO lacks the section":         {"run_id", "ERR Error compiling script (new function): <string>:57: section (server) is not supported stack traceback: [G]", true},
		"the proxy's server is down":     {"", "ERR no upstream host", false},
		"only the guard's script fails":  {"run_id", "ERR timeout", false},
		"the server is loading":          {"'INFO'", "LOADING Redis is loading the dataset in memory", false},
		"the server is busy":             {"'INFO'", "BUSY Redis is busy running a script", false},
	}
	addr := quorumtest.RedisServer(t).Addr()
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			node := open(t, &redis.Options{Addr: addr, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, addr)
				return refusingConn{conn, tc.words, tc.reply}, err
			}})
			err := ask(t, node, patience, quorum.Op{Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: time.Second, Size: 1}}).Err
			failure, is := errors.AsType[*quorum.NodeError](err)
			if !is {
				t.Fatalf("got %v, want a NodeError", err)
			}
			if failure.Permanent != tc.unsupported || errors.Is(err, quorum.ErrGuardUnsupported) != tc.unsupported ||
				strings.Contains(err.Error(), "GuardOff") != tc.unsupported || strings.Contains(err.Error(), "traceback") {
				t.Errorf("got %v (permanent: %t), want unsupported = %t", err, failure.Permanent, tc.unsupported)
			}
		})
	}
}
