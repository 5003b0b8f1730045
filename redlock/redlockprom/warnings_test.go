package redlockprom_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// The library logs these events unless a hook is set. Adding the hooks of the metrics must not silence them.
func TestHooks_KeepDefaultWarnings(t *testing.T) {
	var log bytes.Buffer
	before := slog.Default()
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	t.Cleanup(func() { slog.SetDefault(before) })
	m, why := redlockprom.New(), errors.New("out of order")
	tasks := m.TaskHooks("mail", taskqueue.Hooks{})
	for sentence, event := range map[string]func(){
		"a lock was lost":                         func() { m.LockHooks(redlock.Hooks{}).Lost(redlock.LostEvent{Name: "job", Err: why}) },
		"mail was moved to the dead-letter queue": func() { tasks.Failed(taskqueue.FailedEvent{Result: taskqueue.DeadLettered, Err: why}) },
		"queue mail failed in operation read":     func() { tasks.Error(taskqueue.ErrorEvent{Op: "read", Err: why}) },
		"queue mail failed in operation name":     func() { tasks.Error(taskqueue.ErrorEvent{Op: "name", Err: why}) },
		"prices serves stale values":              func() { m.CacheHooks("prices", stampede.Hooks{}).Stale(stampede.StaleEvent{Err: why}) },
		"rates serves stale values": func() { // the reload runs in the background
			cache := m.CacheHooks("rates", stampede.Hooks{})
			cache.Stale(stampede.StaleEvent{})
			cache.Load(stampede.LoadEvent{Err: why})
		},
	} {
		log.Reset()
		if event(); !strings.Contains(log.String(), sentence) || !strings.Contains(log.String(), why.Error()) {
			t.Errorf("the log is %q, want %q and the reason", log.String(), sentence)
		}
	}
	log.Reset()
	if m.TaskHooks("fax", taskqueue.Hooks{}).Poisoned(taskqueue.PoisonedEvent{}); !strings.Contains(log.String(), "crashed or stalled") {
		t.Errorf("a poisoned task logged %q, want the reason", log.String())
	}
	log.Reset()
	tasks.Failed(taskqueue.FailedEvent{Result: taskqueue.Retried, Err: why})
	m.CacheHooks("stock", stampede.Hooks{}).Load(stampede.LoadEvent{Err: why})
	if log.Len() > 0 {
		t.Errorf("a retried task and a load whose caller gets the error logged %q, want nothing", log.String())
	}
}
