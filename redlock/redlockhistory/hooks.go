// Package redlockhistory logs lock events as JSON lines, so that you can check afterwards whether two processes ever held a
// lock at the same time.
//
// Pass [Hooks] to [redlock.WithHooks] in every process. Then collect the files and run:
//
//	redlock-chaos judge worker-*.jsonl
//
// chaos/histories.md describes the file format and the command's findings.
package redlockhistory

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// Hooks returns hooks for [redlock.WithHooks] that write a line to w whenever a lock is acquired, resumed, renewed,
// released or lost, and then call the hooks in own. A detached lease is logged as released. If own.Lost is nil, a lost lock is
// also logged to the default logger of package slog.
//
// Each line identifies its lock, by the namespace and the exact bytes of the name. It also identifies its lease, and says when the
// lease began and whether it is shared. So a log that is rotated, or that loses lines, never appears to prove an overlap that did
// not happen.
//
// client identifies this process in the file, and must be unique. If it is empty, the host name and process ID are used.
// Each line is one call of Write. Write errors are ignored, so that a full disk does not stop the application.
func Hooks(w io.Writer, client string, own redlock.Hooks) redlock.Hooks {
	if client == "" {
		host, _ := os.Hostname() // the process still has its ID
		client = fmt.Sprintf("%s:%d", host, os.Getpid())
	}
	if own.Lost == nil {
		own.Lost = redlock.LogHooks(slog.Default()).Lost
	}
	j := &journal{out: w, client: strings.Clone(client), process: strings.ToLower(rand.Text()[:8])}
	hooks := own
	hooks.Acquired = func(e redlock.AcquiredEvent) {
		j.write(e.LeaseID, line{Time: e.Time, Event: "granted", Lock: e.Name, Namespace: e.Namespace, Token: e.Token, TTL: e.Validity.Seconds(), Shared: e.Shared})
		call(own.Acquired, e)
	}
	hooks.Resumed = func(e redlock.ResumedEvent) {
		j.write(e.LeaseID, line{Time: e.Time, Event: "resumed", Lock: e.Name, Namespace: e.Namespace, Token: e.Token, TTL: e.Validity.Seconds()})
		call(own.Resumed, e)
	}
	hooks.Renewed = func(e redlock.RenewedEvent) {
		j.write(e.LeaseID, line{Time: e.Time, Event: "renewed", Lock: e.Name, Namespace: e.Namespace, TTL: e.Validity.Seconds(), Shared: e.Shared, GrantedAt: e.Began})
		call(own.Renewed, e)
	}
	hooks.Released = func(e redlock.ReleasedEvent) {
		j.write(e.LeaseID, line{Time: e.Time, Event: "released", Lock: e.Name, Namespace: e.Namespace, Shared: e.Shared, GrantedAt: e.Began})
		call(own.Released, e)
	}
	hooks.Lost = func(e redlock.LostEvent) {
		j.write(e.LeaseID, line{Time: e.Time, Event: "lost", Lock: e.Name, Namespace: e.Namespace, Shared: e.Shared, GrantedAt: e.Began})
		call(own.Lost, e)
	}
	return hooks
}

func call[E any](hook func(E), event E) {
	if hook != nil {
		hook(event)
	}
}

// A journal writes the lines of one client.
type journal struct {
	client string
	// process begins each lease ID. It is random, because a restarted process may have the same client name.
	process string

	mu  sync.Mutex
	out io.Writer
}

type line struct {
	Time      time.Time `json:"time"`
	Client    string    `json:"client"`
	Event     string    `json:"event"`
	Lock      string    `json:"lock"`
	Namespace string    `json:"lock_namespace"` // even if empty, it tells the judge that the line identifies its lock
	Token     uint64    `json:"token,omitempty"`
	TTL       float64   `json:"ttl,omitempty"`
	Shared    bool      `json:"shared"`
	LeaseID   string    `json:"lease_id,omitempty"`
	GrantedAt time.Time `json:"granted_at,omitzero"`
}

// write writes a line. Its time is that of the event, since hooks can be called late; without one it is now.
func (j *journal) write(leaseID uint64, l line) {
	if l.Client, l.GrantedAt = j.client, l.GrantedAt.UTC(); leaseID != 0 {
		l.LeaseID = fmt.Sprintf("%s/%d", j.process, leaseID)
	}
	l.Time = cmp.Or(l.Time, time.Now()).UTC()
	text, err := json.Marshal(l)
	if err != nil {
		return // a validity that is no number; there is none
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	_, _ = j.out.Write(append(safetext.EscapeJSON(safetext.KeepBytes(text, l)), '\n'))
}
