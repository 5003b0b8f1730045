package redlockprom_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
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
	} {
		log.Reset()
		if event(); !strings.Contains(log.String(), sentence) || !strings.Contains(log.String(), why.Error()) {
			t.Errorf("the log is %q, want %q and the reason", log.String(), sentence)
		}
	}
	log.Reset()
	tasks.Failed(taskqueue.FailedEvent{Result: taskqueue.Retried, Err: why})
	if log.Len() > 0 {
		t.Errorf("a retried task logged %q, want nothing", log.String())
	}
}
