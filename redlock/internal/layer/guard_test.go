package layer_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

func TestNeedsGuardOff_OnlyIfServersNeverSupportedGuard(t *testing.T) {
	tests := map[string]struct {
		cause              error
		workedBefore, want bool
	}{
		"the servers have never supported the guard": {cause: quorum.ErrGuardUnsupported, want: true},
		"the servers have worked before":             {cause: quorum.ErrGuardUnsupported, workedBefore: true},
		"the password is wrong":                      {cause: errors.New("WRONGPASS")},
	}
	work := func(context.Context, *redlock.Lease) error { return nil }
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locker := redlocktest.New(t)
				if tc.workedBefore {
					testkit.Must(t, locker.Do(t.Context(), "job", work))
				}
				for _, node := range locker.Nodes() {
					node.Refuse(&quorum.NodeError{Node: node.Name(), Code: "ERR", Permanent: true, Err: tc.cause})
				}
				err := locker.Do(t.Context(), "job", work)
				if got := layer.NeedsGuardOff(locker.Locker, err); err == nil || got != tc.want {
					t.Errorf("NeedsGuardOff(%v) = %t, want %t", err, got, tc.want)
				}
			})
		})
	}
}
