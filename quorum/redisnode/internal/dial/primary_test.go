package dial

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

func TestDial_GivesLookupAndPrimaryTheirOwnTimeouts(t *testing.T) {
	const askTimeout = 15 * time.Second
	for name, tc := range map[string]struct {
		ask, dial, wantTime time.Duration
		wantErr             string
	}{
		"both take most of their time": {14 * time.Second, 4 * time.Second, 18 * time.Second, "<nil>"},
		"the primary hangs":            {time.Second, time.Hour, 6 * time.Second, "the Dialer did not finish within the DialTimeout of 5s"},
		"the lookup hangs":             {time.Hour, 0, 21 * time.Second, "asking Sentinel s for the primary did not finish within 21s"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				finder := lookup.New(lookup.Config{
					Listed: []string{"s"}, Kind: "Sentinel", AskTimeout: askTimeout,
					Ask: func(ctx context.Context, _ string) (lookup.Reply, error) {
						return lookup.Reply{Primary: "p"}, clock.Sleep(ctx, tc.ask)
					},
				})
				defer finder.Close()
				d := New(&redis.Options{Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
					conn, _ := net.Pipe()
					return conn, clock.Sleep(ctx, tc.dial)
				}})
				defer d.Join()
				defer d.Stop()
				d.FindWith(finder)
				began := time.Now()
				_, _, err := d.Dial(t.Context(), "tcp", "")
				if took := time.Since(began); took != tc.wantTime || !strings.Contains(fmt.Sprint(err), tc.wantErr) {
					t.Errorf("Dial returned %v after %v, want %s after %v", err, took, tc.wantErr, tc.wantTime)
				}
			})
		})
	}
}
