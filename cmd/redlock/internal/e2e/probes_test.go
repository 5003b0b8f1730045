//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// /renewz must succeed exactly if a lease can be renewed, and /readyz only if a lock can also be acquired and released.
func TestProveProbes_AgreeWithRenewal(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	const quarantine = "HSET redlock:meta open 0"
	for name, tc := range map[string]struct {
		commands      []string
		ready, renews bool
	}{
		"healthy":                     {nil, true, true},
		"without PEXPIRE":             {[]string{"ACL SETUSER locker -pexpire"}, false, false},
		"without PTTL":                {[]string{"ACL SETUSER locker -pttl"}, false, false},
		"without DEL":                 {[]string{"ACL SETUSER locker -del"}, false, true},
		"without SET":                 {[]string{"ACL SETUSER locker -set"}, false, true},
		"without any write":           {[]string{"ACL SETUSER locker -@write"}, false, false},
		"without INFO":                {[]string{"ACL SETUSER locker -info"}, false, true},
		"memory is full":              {[]string{"CONFIG SET maxmemory 1"}, false, true},
		"too few replicas to write":   {[]string{"CONFIG SET min-replicas-to-write 1"}, false, false},
		"quarantine":                  {[]string{quarantine}, false, true},
		"quarantine, without DEL":     {[]string{quarantine, "ACL SETUSER locker -del"}, false, true},
		"quarantine, without PEXPIRE": {[]string{quarantine, "ACL SETUSER locker -pexpire"}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, ctx := independent(t, 1), t.Context()
			locker := (&lockServers{urls: in.urls}).bootstrap(t)
			lease := must(locker.Acquire(ctx, "jobs:nightly", redlock.WithTTL(settledMaxTTL)))
			data := redis.NewClient(in.primary[0].Client.Options())
			g := must(gateway.New(locker, data))
			t.Cleanup(func() { testkit.Must(t, errors.Join(g.Close(), data.Close())) })
			on(primary, tc.commands...)(in)
			succeeds := func(path string) bool {
				reply := httptest.NewRecorder()
				g.Handler().ServeHTTP(reply, httptest.NewRequestWithContext(ctx, http.MethodGet, path, http.NoBody))
				return reply.Code == http.StatusOK
			}
			testkit.EventuallySucceeds(t, "the probes agree with a renewal", func() error {
				testkit.Must(t, clock.Sleep(ctx, 10*time.Millisecond)) // a renewal in the same millisecond writes nothing
				got, want := [3]bool{succeeds("/readyz"), succeeds("/renewz"), lease.Extend(ctx) == nil}, [3]bool{tc.ready, tc.renews, tc.renews}
				if got[0] && !want[0] || got[1] && !want[1] {
					t.Fatalf("/readyz, /renewz and the renewal succeed: %v, want %v", got, want)
				} else if got != want {
					return fmt.Errorf("/readyz, /renewz and the renewal succeed: %v, want %v", got, want)
				}
				return nil
			})
		})
	}
}
