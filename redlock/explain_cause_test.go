package redlock_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// A node that replies with an error counts as reachable, so only the failed renewal knows the cause.
func TestLostLease_NamesWhyRenewalFailed(t *testing.T) {
	const cause = "too few replicas are online"
	log := noticetest.Capture(t)
	inBubble(t, func(t *testing.T, f *fleet) {
		lease, err := f.locker().TryAcquire(t.Context(), "job")
		testkit.Must(t, err)
		for _, n := range f.nodes {
			n.Refuse(&quorum.NodeError{Node: n.Name(), Code: "REPLICAS", Err: errors.New(cause)})
		}
		<-lease.Context().Done()
		err = context.Cause(lease.Context())
		if !errors.Is(err, redlock.ErrLost) || errors.Is(err, redlock.ErrNoQuorum) || !strings.Contains(err.Error(), cause) {
			t.Errorf("the lease ended with %v, want only ErrLost, with the text %q", err, cause)
		}
	})
	if !strings.Contains(log.String(), cause) {
		t.Errorf("the log does not contain %q:\n%s", cause, log)
	}
}

func TestQuarantine_NamesRestartInErrorAndLog(t *testing.T) {
	const cause = "because the server has restarted"
	log := noticetest.Capture(t)
	inBubble(t, func(t *testing.T, f *fleet) {
		for _, n := range f.nodes {
			n.Kill(true)
			n.Restart()
		}
		if _, err := f.locker().TryAcquire(t.Context(), "job"); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("TryAcquire() = %v, want an error with the text %q", err, cause)
		}
	})
	if !strings.Contains(log.String(), cause) {
		t.Errorf("the log does not contain %q:\n%s", cause, log)
	}
}

func TestQuarantine_LogSaysWhetherOtherNodesAreQuorum(t *testing.T) {
	const quorumLeft = "the other nodes are a quorum"
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		testkit.Must(t, l.TryDo(t.Context(), "job", noWork))
		for _, tc := range []struct{ wiped, want int }{{1, 1}, {3, 0}} {
			log := noticetest.Capture(t)
			f.each(tc.wiped, (*memnode.Node).Wipe)
			_ = l.TryDo(t.Context(), "job", noWork)
			sleep(time.Second)
			text := log.String()
			if strings.Count(text, quorumLeft) != tc.want || !strings.Contains(text, "in a crash, a restart or by eviction") {
				t.Errorf("%d of 5 nodes have lost their data: want the cause, and %q %d times:\n%s", tc.wiped, quorumLeft, tc.want, text)
			}
		}
	})
}

func TestQuarantine_LogDoesNotCountSilentNodesAsQuorum(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		log := noticetest.Capture(t)
		f.each(2, (*memnode.Node).Cut)
		f.nodes[4].Wipe()
		_ = f.locker().TryDo(t.Context(), "job", noWork)
		sleep(5 * time.Second)
		if text := log.String(); !strings.Contains(text, "in quarantine") || strings.Contains(text, "are a quorum") {
			t.Errorf("want a warning about the quarantine, which promises no quorum:\n%s", text)
		}
	})
}
