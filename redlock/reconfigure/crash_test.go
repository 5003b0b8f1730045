package reconfigure_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/reconfigure"
)

func snapshot(t *testing.T, server *redisserver.Server) {
	t.Helper()
	testkit.Must(t, plainClient(t, server).Save(t.Context()).Err())
}

// crash restarts a server from its latest snapshot, or empty if it has none.
func crash(t *testing.T, server *redisserver.Server) {
	t.Helper()
	testkit.Must(t, errors.Join(server.Kill(), server.Restart(t.Context())))
}

// wantWait checks that Run succeeds, and takes at least this long.
func wantWait(t *testing.T, s reconfigure.Settings, least time.Duration) {
	t.Helper()
	began := time.Now()
	testkit.Must(t, reconfigure.Run(t.Context(), s))
	if took := time.Since(began); took < least {
		t.Errorf("Run took %v, want at least %v", took, least)
	}
}

func TestRun_DoesNotBelieveWaitOfEarlierProcess(t *testing.T) {
	t.Parallel()
	servers := newSavingFleet(t, 1, 5*time.Second)
	next := quorumtest.Fleet(t, 1, saving)
	s := settings(servers, next)
	s.Progress = func(e reconfigure.Event) {
		if e.Left > 0 {
			snapshot(t, next[0])
		}
	}
	testkit.Must(t, reconfigure.Run(t.Context(), s))
	crash(t, next[0]) // loses the locks that it has granted since
	wantWait(t, settings(servers, next), 5*time.Second)
}

func TestRun_DoesNotBelieveChangeThatWasUndone(t *testing.T) {
	t.Parallel()
	a, b := newSavingFleet(t, 1, maxTTL), quorumtest.Fleet(t, 1, saving)
	testkit.Must(t, reconfigure.Run(t.Context(), settings(a, b)))
	snapshot(t, b[0])
	testkit.Must(t, reconfigure.Run(t.Context(), settings(b, a)))
	crash(t, b[0])
	wantWait(t, settings(a, b), maxTTL)
	if isOpen(t, a[0]) || !isOpen(t, b[0]) {
		t.Errorf("the old node is open: %v, and the new one: %v; want only the new one", isOpen(t, a[0]), isOpen(t, b[0]))
	}
}

func TestRun_RemembersLongestMaxTTLIfOldNodeLosesIt(t *testing.T) {
	t.Parallel()
	old, next := newSavingFleet(t, 1, time.Hour), quorumtest.Fleet(t, 1)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s := settings(old, next)
	s.Progress = func(reconfigure.Event) { interrupt() }
	if err := reconfigure.Run(ctx, s); !errors.Is(err, context.Canceled) {
		t.Fatalf("Run = %v, want an interruption", err)
	}
	crash(t, old[0])
	if plan, err := reconfigure.Preview(t.Context(), s); err != nil || plan.Left < time.Hour {
		t.Errorf("Preview = %+v, %v; want a wait of an hour", plan, err)
	}
}

func TestRun_DrainsOnlyRemovedNodeThatForgotItsRemoval(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"one node": 1, "three nodes": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old := newSavingFleet(t, size, maxTTL)
			s := settings(old, append(quorumtest.Fleet(t, 1), old[1:]...))
			testkit.Must(t, reconfigure.Run(t.Context(), s))
			crash(t, old[0])
			var drained []string
			s.Progress = func(e reconfigure.Event) {
				if e.Drained != "" {
					drained = append(drained, e.Drained)
				}
			}
			if err := reconfigure.Run(t.Context(), s); err == nil || !strings.Contains(err.Error(), old[0].Addr()+" has no record") {
				t.Errorf("Run = %v, want an error that names the removed node", err)
			}
			testkit.Must(t, reconfigure.Run(t.Context(), s))
			if len(drained) != 1 || drained[0] != old[0].Addr() {
				t.Errorf("drained %v, want only %s", drained, old[0].Addr())
			}
		})
	}
}

func TestRun_RefusesOutdatedOldList(t *testing.T) {
	t.Parallel()
	const replaced = "another change has drained most nodes"
	for _, tc := range []struct {
		size, stopped int
		want          string
	}{{1, 0, "is in use as one of 3 nodes"}, {3, 0, replaced}, {3, 1, replaced}} {
		old := newSavingFleet(t, tc.size, maxTTL)
		testkit.Must(t, reconfigure.Run(t.Context(), settings(old, append(quorumtest.Fleet(t, 2), old[0]))))
		for _, server := range old[tc.size-tc.stopped:] {
			testkit.Must(t, server.Kill())
		}
		err := reconfigure.Run(t.Context(), settings(old, append(quorumtest.Fleet(t, 2), old[0])))
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("Run from an outdated list of %d with %d stopped = %v, want %q", tc.size, tc.stopped, err, tc.want)
		}
	}
}

func TestRun_DoesNotBelieveGrowthThatWasUndone(t *testing.T) {
	t.Parallel()
	one := newSavingFleet(t, 1, maxTTL)
	three := append(quorumtest.Fleet(t, 2, saving), one[0])
	testkit.Must(t, reconfigure.Run(t.Context(), settings(one, three)))
	for _, server := range three {
		snapshot(t, server)
	}
	testkit.Must(t, reconfigure.Run(t.Context(), settings(three, one)))
	for _, server := range three {
		crash(t, server)
	}
	wantWait(t, settings(one, three), maxTTL)
}
