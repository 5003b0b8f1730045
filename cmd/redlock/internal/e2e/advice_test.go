//go:build unix

package e2e

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// recommendedURL matches the URL in a fix of redlock doctor.
var recommendedURL = regexp.MustCompile(`fix: use (redis\S+) with your credentials`)

// Each case starts with a URL that would not get through a failover. With the URL that doctor recommends instead, a holder keeps
// its lock in a failover.
func TestProveDoctor_RecommendedURLSurvivesFailover(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	for name, tc := range map[string]struct {
		deploy   func(*testing.T) *lockServers
		firstURL func(*lockServers) string
		failOver serverFault
	}{
		"plain address of a monitored primary": {groupUnderSentinel, func(s *lockServers) string { return s.data[0].Addr() }, failOverSentinel},
		"fixed address of a monitored primary": {
			groupUnderSentinel, func(s *lockServers) string { return "redis://" + s.data[0].Addr() + "?replicas=2" }, failOverSentinel,
		},
		"address of a Sentinel":        {groupUnderSentinel, func(s *lockServers) string { return s.sentinel.Addrs()[0] }, failOverSentinel},
		"plain address of an endpoint": {groupBehindEndpoint, func(s *lockServers) string { return s.endpoint.Addr() }, failOverEndpoint},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := tc.deploy(t)
			servers.urls = []string{tc.firstURL(servers)}
			testkit.EventuallySucceeds(t, "doctor recommends a complete URL", func() error {
				report, _ := servers.command(t, "doctor", "--for", "100ms")
				found := recommendedURL.FindStringSubmatch(report)
				if len(found) < 2 || servers.sentinel != nil && strings.Count(found[1], "addr=") != 2 {
					return errors.New(report)
				}
				servers.urls = found[1:]
				return nil
			})
			locker := servers.bootstrap(t)
			lease, err := locker.Acquire(t.Context(), "job", redlock.WithTTL(settledMaxTTL))
			testkit.Must(t, err)

			testkit.Must(t, tc.failOver(t.Context(), servers))
			testkit.EventuallySucceeds(t, "the new primary renews the lease", func() error { return lease.Extend(t.Context()) })
			testkit.Must(t, lease.Release(t.Context()))
		})
	}
}

// A replica that reconnects again and again starts a quarantine each time. From the third one on, waiting is not the only advice.
func TestProveTools_ReportRecurringQuarantines(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	servers := groupAtFixedAddress(1)(t)
	locker := servers.bootstrap(t)
	var refusal error
	for reconnections := 1; reconnections <= 3; reconnections++ {
		testkit.Must(t, reconnectLastReplica(t.Context(), servers))
		testkit.Eventually(t, "the Locker is refused because of the quarantine", func() bool {
			refusal = locker.TryDo(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil })
			_, isQuarantine := errors.AsType[*redlock.QuarantineError](locker.Ready(t.Context()))
			return isQuarantine && strings.Contains(refusal.Error(), "(cause: reconnection)") &&
				strings.Contains(refusal.Error(), "keep recurring") == (reconnections == 3)
		})
	}
	if want := "find the replica that reconnects"; !strings.Contains(refusal.Error(), want) {
		t.Errorf("TryDo() = %v, want the remedy %q", refusal, want)
	}
	for want, args := range map[string][]string{
		"3 times in a row":           {"status", "job"},
		`"recurring": true`:          {"status", "--json", "job"},
		"quarantines keep recurring": {"doctor", "--for", "100ms"},
	} {
		testkit.EventuallySucceeds(t, args[0]+" prints "+want, func() error {
			if out, _ := servers.command(t, args...); !strings.Contains(out, want) || strings.Contains(out, "run redlock bootstrap") {
				return errors.New(out)
			}
			return nil
		})
	}
}
