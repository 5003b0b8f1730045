package redisnode_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

func TestScan_FindsExpiringStringKeysAtLimitedRate(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	plain, ctx := plainClient(t, &redis.Options{Addr: server.Addr(), DB: 1}), t.Context()
	pipe := plain.Pipeline()
	for i := range 1500 {
		pipe.Set(ctx, fmt.Sprint("lock:", i), "value", time.Hour)
	}
	pipe.Set(ctx, "long", strings.Repeat("x", 10_000), time.Hour)
	pipe.Set(ctx, "for ever", "value", 0)
	pipe.Set(ctx, "empty", "", time.Hour)
	pipe.Set(ctx, "redlock:token:lock:1", "1", time.Hour)
	pipe.RPush(ctx, "list", "value")
	_, err := pipe.Exec(ctx)
	testkit.Must(t, err)

	node := open(t, &redis.Options{Addr: server.Addr(), DB: 1})
	const rate = 5000
	found, looked := make(map[string]string), 0
	start := time.Now()
	testkit.Must(t, node.Scan(ctx, redisnode.Scan{Rate: rate}, func(page redisnode.ScanPage) {
		if took, least := time.Since(start), time.Duration(looked)*time.Second/rate; took < least {
			t.Errorf("after %v it has gone through %d keys, which should take %v", took, looked, least)
		}
		if looked = page.Looked; page.Total != 1505 || page.Unreadable != 0 {
			t.Errorf("%d keys, of which %d cannot be read", page.Total, page.Unreadable)
		}
		for _, key := range page.Found {
			found[key.Key] = key.Value
		}
	}))
	if len(found) != 1501 || found["lock:7"] != "value" || len(found["long"]) != redisnode.MaxScannedValue {
		t.Errorf("%d keys were found, and a long value was cut to %d bytes", len(found), len(found["long"]))
	}

	clear(found)
	testkit.Must(t, node.Scan(ctx, redisnode.Scan{Match: "lock:14?", Rate: 1e6}, func(page redisnode.ScanPage) {
		for _, key := range page.Found {
			found[key.Key] = key.Value
		}
	}))
	if len(found) != 10 {
		t.Errorf("the pattern matches %v", found)
	}
}

func TestScan_StopsWhenContextIsCanceled(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	pipe := plain.Pipeline()
	for i := range 2000 {
		pipe.Set(t.Context(), fmt.Sprint(i), "value", 0)
	}
	_, err := pipe.Exec(t.Context())
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	err = open(t, &redis.Options{Addr: server.Addr()}).Scan(ctx, redisnode.Scan{Rate: 1}, func(redisnode.ScanPage) { cancel() })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Scan = %v, want context.Canceled", err)
	}
}

func TestScanAndRunID_StopWaitingForSilentServerWhenCanceled(t *testing.T) {
	t.Parallel()
	calls := map[string]func(context.Context, *redisnode.Node) error{
		"Scan": func(ctx context.Context, n *redisnode.Node) error {
			return n.Scan(ctx, redisnode.Scan{Rate: 1}, func(redisnode.ScanPage) {})
		},
		"RunID": func(ctx context.Context, n *redisnode.Node) error {
			_, err := n.RunID(ctx)
			return err
		},
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			client, server := net.Pipe()
			go func() {
				_, _ = server.Read(make([]byte, 1))
				cancel()
				_, _ = io.Copy(io.Discard, server)
			}()
			dial := func(context.Context, string, string) (net.Conn, error) { return client, nil }
			node, err := redisnode.New(&redis.Options{Addr: "127.0.0.1:1", Dialer: dial, ReadTimeout: time.Minute}, clock.System())
			testkit.Must(t, err)
			began := time.Now()
			err = call(ctx, node)
			if took := time.Since(began); !errors.Is(err, context.Canceled) || took > 30*time.Second {
				t.Errorf("got %v after %v, want context.Canceled long before the read timeout", err, took)
			}
			testkit.Must(t, errors.Join(node.Close(), client.Close()))
		})
	}
}
