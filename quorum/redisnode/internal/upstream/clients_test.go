package upstream

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

func TestServerMonitor_CountsTimeoutsUntilACommandSucceeds(t *testing.T) {
	const addr = "primary:6379"
	slots := &lookup.Candidate{Addr: "fingerprint", Slots: []redis.ClusterSlot{{Nodes: []redis.ClusterNode{{Addr: addr}}}}}
	timeout := &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for name, tc := range map[string]struct {
		afterFailedDial, expired, canceled bool
		err                                error
		wantFailed, wantReload             bool
	}{
		"a timeout":                           {err: timeout, wantFailed: true, wantReload: true},
		"the deadline passes before a retry":  {err: context.DeadlineExceeded, wantFailed: true, wantReload: true},
		"the deadline had passed already":     {expired: true, err: context.DeadlineExceeded},
		"the caller cancels before a timeout": {canceled: true, err: timeout},
		"an error reply":                      {err: wire.ServerError("WRONGTYPE")},
		"a success after a failed dial":       {afterFailedDial: true},
		"an empty read after a failed dial":   {afterFailedDial: true, err: redis.Nil},
		"a canceled call after a failed dial": {afterFailedDial: true, canceled: true, err: context.Canceled, wantFailed: true},
	} {
		for _, kind := range []string{"command", "pipeline"} {
			t.Run(name+", "+kind, func(t *testing.T) {
				reloaded := false
				m := &serverMonitor{addr: addr, finder: lookup.New(lookup.Config{}), reload: func(context.Context) { reloaded = true }}
				if tc.afterFailedDial {
					refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("connection refused") }
					if _, err := m.DialHook(refuse)(t.Context(), "tcp", addr); err == nil || !m.finder.HasFailed(slots) || !reloaded {
						t.Fatalf("the dial returned %v, and must count against the map and reload it", err)
					}
					reloaded = false
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if tc.expired {
					ctx = expired
				}
				send := func() error {
					if tc.canceled {
						cancel()
					}
					return tc.err
				}
				var err error
				if kind == "command" {
					err = m.ProcessHook(func(context.Context, redis.Cmder) error { return send() })(ctx, nil)
				} else {
					err = m.ProcessPipelineHook(func(context.Context, []redis.Cmder) error { return send() })(ctx, nil)
				}
				if failed := m.finder.HasFailed(slots); !errors.Is(err, tc.err) || failed != tc.wantFailed || reloaded != tc.wantReload {
					t.Errorf("got error %v, failed %v, reloaded %v; want %v, %v, %v", err, failed, reloaded, tc.err, tc.wantFailed, tc.wantReload)
				}
			})
		}
	}
}
