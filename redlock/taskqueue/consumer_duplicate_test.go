package taskqueue_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Two running consumers with the same name log a warning. A process that restarts under its old name does not.
func TestDuplicateName_IsLoggedButNotAfterRestart(t *testing.T) {
	c := newClient(t)
	log := noticetest.Capture(t)
	process := "tq:{mail}:process:workers:me"
	testkit.Must(t, c.Set(t.Context(), process, "of a process that has crashed", time.Minute).Err())
	checks := func() int { return commandCalls(t, c, "exists") }
	start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(20*time.Millisecond))
	before := checks()
	testkit.Eventually(t, "the consumer has polled 20 more times", func() bool { return checks() > before+20 })
	if log.String() != "" {
		t.Fatalf("after a restart the log is %q, want it empty", log.String())
	}
	stop := start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(20*time.Millisecond))
	testkit.Eventually(t, "the problem is logged", func() bool { return strings.Contains(log.String(), "the same name") })
	if text := log.String(); !strings.Contains(text, "queue mail") || !strings.Contains(text, `\"me\"`) || !strings.Contains(text, "its own name") {
		t.Errorf("the log is %q, want queue, name and remedy", text)
	}
	stop()
}

// A consumer stops reporting a duplicate name once the other consumer with that name has stopped.
func TestDuplicateConsumerName_IsNoLongerReportedAfterOtherConsumerStops(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var reported atomic.Int64
	hooks := taskqueue.WithHooks(taskqueue.Hooks{Error: func(e taskqueue.ErrorEvent) {
		if e.Op == "name" {
			reported.Add(1)
		}
	}})
	begin := func() (stop func()) {
		return start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(20*time.Millisecond), hooks)
	}
	pass := func() {
		before := commandCalls(t, c, "exists")
		testkit.Eventually(t, "the consumer has polled 10 more times", func() bool { return commandCalls(t, c, "exists") > before+10 })
	}
	begin()
	stop := begin()
	testkit.Eventually(t, "the duplicate name is reported", func() bool { return reported.Load() > 0 })
	stop()
	pass() // a report may still be in flight
	before := reported.Load()
	pass()
	if more := reported.Load() - before; more > 0 {
		t.Errorf("the duplicate name was reported %d more times after the other consumer stopped, want 0", more)
	}
}

// Consumers detect a duplicate name by periodically writing their process ID to a Redis key for that name. Both consumers
// must report the duplicate. This test checks the consumer with the shorter interval, which writes its own ID many times
// before the other consumer writes once.
func TestDuplicateName_IsReportedByConsumerWithShorterInterval(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	var reported atomic.Bool
	hooks := taskqueue.Hooks{Error: func(e taskqueue.ErrorEvent) {
		if e.Op == "name" {
			reported.Store(true)
		}
	}}
	start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(10*time.Millisecond), taskqueue.WithHooks(hooks))
	start(t, c, doNothing, taskqueue.WithName("me"), taskqueue.WithReclaim(200*time.Millisecond),
		taskqueue.WithHooks(taskqueue.Hooks{Error: func(taskqueue.ErrorEvent) {}}))
	testkit.Eventually(t, "the faster consumer reports the duplicate name", reported.Load)
}
