package quorum

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

func TestKeepFor_ConvertsDeadlineToTTL(t *testing.T) {
	const now = clock.Instant(time.Hour)
	tests := map[string]struct {
		until clock.Instant
		want  time.Duration
	}{
		"not at all":              {clock.Never, 0},
		"until before":            {now - 1, 0},
		"until now":               {now, 0},
		"less than a millisecond": {now + 1, time.Millisecond},
		"for a while":             {now.Add(3 * time.Second), 3 * time.Second},
		"for ever":                {clock.Forever, 1<<63 - 1},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := keepFor(tc.until, now); got != tc.want {
				t.Errorf("keepFor(%d, %d) = %v, want %v", tc.until, now, got, tc.want)
			}
		})
	}
}

// idlePeer returns a peer without a goroutine that sends its undos, so that a test can inspect the queue.
func idlePeer(closing bool) *peer {
	e := &Engine{clock: clock.Process(), closing: make(chan struct{})}
	if closing {
		close(e.closing)
	}
	return &peer{engine: e, undos: undoQueue{serving: true, wake: make(chan struct{}, 1)}}
}

func TestDueUndos_ReturnsDueReleaseRetriesAndDropsExpiredOnes(t *testing.T) {
	const now = clock.Instant(time.Hour)
	due := undo{subject: subject{key: "due"}, notBefore: now, giveUp: clock.Forever}
	tried := undo{subject: subject{key: "tried"}, notBefore: now, giveUp: clock.Forever, tried: true}
	later := undo{subject: subject{key: "later"}, notBefore: now + 7, giveUp: clock.Forever}
	soon := undo{subject: subject{key: "soon"}, notBefore: now + 5, giveUp: clock.Forever, tried: true}
	over := undo{subject: subject{key: "over"}, notBefore: now, giveUp: now - 1}
	last := undo{subject: subject{key: "last"}, notBefore: now, giveUp: now}
	tests := map[string]struct {
		closing   bool
		down      bool
		pending   []undo
		due, kept string
		next      clock.Instant
		left      bool
	}{
		"nothing":                                           {false, false, nil, "[]", "[]", clock.Forever, false},
		"what is due, in order":                             {false, false, []undo{due, later, tried}, "[due tried]", "[later]", now + 7, true},
		"the next of several":                               {false, false, []undo{later, soon}, "[]", "[later soon]", now + 5, true},
		"expired undos are dropped":                         {false, false, []undo{over, last}, "[last]", "[]", clock.Forever, true},
		"all undos have expired":                            {false, false, []undo{over}, "[]", "[]", clock.Forever, false},
		"closing skips the backoff of retries":              {true, false, []undo{due, tried, soon, later}, "[due tried soon]", "[later]", now + 7, true},
		"closing drops retries to an unresponsive node":     {true, true, []undo{due, tried, soon, later}, "[due]", "[later]", now + 7, true},
		"closing with only retries to an unresponsive node": {true, true, []undo{tried, soon}, "[]", "[]", clock.Forever, false},
	}
	keys := func(undos []undo) string {
		list := make([]string, 0, len(undos))
		for _, u := range undos {
			list = append(list, u.subject.key)
		}
		return fmt.Sprint(list)
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			p := idlePeer(tc.closing)
			p.undos.silent = tc.down
			for _, u := range tc.pending {
				p.undoLater(u)
			}
			got, next, left := p.dueUndos(now, p.engine.isClosing())
			if keys(got) != tc.due || keys(p.undos.pending) != tc.kept || next != tc.next || left != tc.left {
				t.Errorf("due %s, kept %s, next at %d, left %v; want %s, %s, %d, %v",
					keys(got), keys(p.undos.pending), next, left, tc.due, tc.kept, tc.next, tc.left)
			}
			if p.undos.serving != left {
				t.Errorf("serving = %v with left = %v", p.undos.serving, left)
			}
		})
	}
}

// A batch has at most undoBatch undos. The remainder is due immediately.
func TestDueUndos_LimitsBatchSize(t *testing.T) {
	const now = clock.Instant(time.Hour)
	p := idlePeer(false)
	for i := range undoBatch + 3 {
		p.undoLater(undo{subject: subject{key: fmt.Sprint(i)}, notBefore: now - 1, giveUp: clock.Forever})
	}
	due, next, left := p.dueUndos(now, p.engine.isClosing())
	if len(due) != undoBatch || now.Before(next) || !left {
		t.Errorf("%d are due, next at %d, left %v; want %d, no later than %d, true", len(due), next, left, undoBatch, now)
	}
	due, _, _ = p.dueUndos(now, p.engine.isClosing())
	if len(due) != 3 || due[0].subject.key != fmt.Sprint(undoBatch) {
		t.Errorf("then %d are due, want the 3 that were left", len(due))
	}
}

// A long outage must not use unbounded memory. A full queue drops its oldest undo, whose key expires first.
func TestUndoQueue_DropsOldestWhenFull(t *testing.T) {
	p := idlePeer(false)
	p.undos.pending = make([]undo, undoLimit)
	p.undos.pending[1].subject.key = "second"
	p.undoLater(undo{subject: subject{key: "new"}})
	q := p.undos.pending
	if len(q) != undoLimit || q[0].subject.key != "second" || q[len(q)-1].subject.key != "new" {
		t.Errorf("queue of %d from %q to %q, want one of %d without the oldest, and with the new one",
			len(q), q[0].subject.key, q[len(q)-1].subject.key, undoLimit)
	}
}
