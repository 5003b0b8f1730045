package servertest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// A Locker with GuardOff does not run the restart guard's handshake, but its fencing tokens raise the stored MaxTTL.
func TestGuardOff_LogsThatItHasRaisedMaxTTL(t *testing.T) {
	lock := func(ctx context.Context, l *redlock.Locker) error {
		return l.Do(ctx, "job", func(context.Context, *redlock.Lease) error { return nil })
	}
	check := func(ctx context.Context, l *redlock.Locker) error {
		_, err := l.Check(ctx)
		return err
	}
	for name, tc := range map[string]struct {
		// stored is 0 for a new server.
		stored, maxTTL time.Duration
		use            func(context.Context, *redlock.Locker) error
		want           string
	}{
		"longer than the stored value":  {20 * time.Second, time.Hour, lock, "has raised the nodes' MaxTTL from 20s to 1h0m0s"},
		"equal to the stored value":     {time.Hour, time.Hour, lock, ""},
		"shorter than the stored value": {time.Hour, time.Minute, lock, ""},
		"long, on a new server":         {0, time.Hour, lock, "has stored a MaxTTL of 1h0m0s on a node that had none"},
		"the default, on a new server":  {0, redlock.DefaultMaxTTL, lock, ""},
		"a check stores no MaxTTL":      {0, time.Hour, check, ""},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := []string{quorumtest.RedisServer(t).Addr()}
			if tc.stored > 0 {
				guarded, err := redlock.Open(t.Context(), nodes, redlock.WithMaxTTL(tc.stored))
				testkit.Must(t, err)
				retry(t, func() error { return guarded.Bootstrap(t.Context()) })
				testkit.Must(t, guarded.Close())
			}
			log := noticetest.Capture(t)
			l, err := redlock.Open(t.Context(), nodes, redlock.WithGuard(redlock.GuardOff), redlock.WithMaxTTL(tc.maxTTL))
			testkit.Must(t, err)
			for range 3 {
				testkit.Must(t, tc.use(t.Context(), l))
			}
			testkit.Must(t, l.Close())
			if got := log.String(); !strings.Contains(got, tc.want) || strings.Count(got, "lower-ttl") != min(len(tc.want), 1) {
				t.Errorf("the log is %q, want the warning %q", got, tc.want)
			}
		})
	}
}
