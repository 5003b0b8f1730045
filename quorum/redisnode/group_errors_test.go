package redisnode_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A permanent error ends a waiting call at once, so only a server that can never work may cause one.
func TestGroup_DistinguishesUnsupportedServerFromOutage(t *testing.T) {
	t.Parallel()
	addr := quorumtest.RedisServer(t).Addr()
	for name, tc := range map[string]struct {
		words, reply string
		unsupported  bool
	}{
		"INFO is not allowed in scripts": {"'INFO'", "ERR This Redis command is not allowed from script", true},
		"the proxy's server is down":     {"", "ERR no upstream host", false},
		"the server is loading":          {"'INFO'", "LOADING Redis is loading the dataset in memory", false},
	} {
		t.Run(name, func(t *testing.T) {
			opts := &redis.Options{Addr: addr, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, addr)
				return refusingConn{conn, tc.words, tc.reply}, err
			}}
			node, err := (&redisnode.Endpoint{Options: opts, Group: new(redisnode.Group)}).NewNode(clock.System())
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, node.Close()) })

			err = ask(t, node, patience, quorum.Op{Kind: quorum.Hello, Guard: &quorum.Guard{MaxTTL: time.Second, Size: 1}}).Err
			failure, is := errors.AsType[*quorum.NodeError](err)
			if !is || failure.Permanent != tc.unsupported || strings.Contains(err.Error(), "INFO inside Lua scripts") != tc.unsupported {
				t.Errorf("Hello failed with %v, want a NodeError that is permanent and names INFO: %t", err, tc.unsupported)
			}
			if x, err := node.Examine(t.Context()); err != nil || x.NoInfoInScripts != tc.unsupported {
				t.Errorf("Examine() = NoInfoInScripts %t, %v; want %t", x.NoInfoInScripts, err, tc.unsupported)
			}
		})
	}
}
