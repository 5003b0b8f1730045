package failover

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A history records the grants of one lock implementation as events for package judge.
type history struct {
	*experiment.Recorder
	// lastErr maps each name to the error of its latest attempt that failed.
	lastErr sync.Map

	mu     sync.Mutex
	grants int
	// valid holds the leases that were valid at the latest grant.
	valid []grant
}

// A grant is a lease, and the event that records a check of its validity.
type grant struct {
	lease
	observed experiment.Event
}

func newHistory() *history { return &history{Recorder: experiment.NewRecorder(now, nil)} }

// acquire makes one attempt with the client, and records a grant.
func (h *history) acquire(ctx context.Context, c client, name string) (lease, error) {
	event := experiment.Event{Kind: experiment.AcquireInvoked, At: now(), Client: "lease", Name: name}
	request, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	granted, err := c(request, name)
	if err != nil {
		h.lastErr.Store(name, err)
		return nil, err
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.grants++
	event.Lease = h.grants
	h.Adopt(event)
	event.Kind, event.Token = experiment.Acquired, granted.Token()
	h.Observe(event, granted.Remaining)
	// Two leases can only start to overlap at the moment when the second one is granted. Checking the older leases at each
	// grant therefore finds even the shortest overlap.
	h.valid = slices.DeleteFunc(h.valid, func(old grant) bool { return !h.Observe(old.observed, old.Remaining) })
	event.Kind = experiment.Observed
	h.valid = append(h.valid, grant{granted, event})
	return granted, nil
}

// granted returns the number of grants so far.
func (h *history) granted() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.grants
}

// firstGrant returns when the name was first granted.
func (h *history) firstGrant(name string) (at time.Duration, granted bool) {
	for _, e := range h.History() {
		if e.Kind == experiment.Acquired && e.Name == name {
			return e.At, true
		}
	}
	return 0, false
}

// violations returns one violation for each grant that overlapped another lease, and for each token out of order.
func (h *history) violations() (overlaps, misordered []experiment.Violation) {
	events := h.History()
	misordered = judge.TokensIncrease.Check(events)
	// Package judge assumes that a lease was valid when its Acquired event was recorded. Here a lease may have expired
	// before the client received it, so such grants are removed first.
	events = slices.DeleteFunc(events, func(e experiment.Event) bool { return e.Kind == experiment.Acquired && !e.Held })
	overlaps = judge.MutualExclusion.Check(events)
	return onePerGrant(overlaps), onePerGrant(misordered)
}

// onePerGrant sorts the violations by the time of the offending grant, and keeps one for each grant.
func onePerGrant(violations []experiment.Violation) []experiment.Violation {
	slices.SortFunc(violations, byTime)
	return slices.CompactFunc(violations, func(a, b experiment.Violation) bool { return a.At == b.At })
}

func byTime(a, b experiment.Violation) int { return cmp.Compare(a.At, b.At) }

type fixedLease struct {
	remaining time.Duration
	token     uint64
}

func (l fixedLease) Remaining() time.Duration { return l.remaining }
func (l fixedLease) Token() uint64            { return l.token }

func TestHistory_ReportsOverlapsAndTokensOutOfOrder(t *testing.T) {
	const valid, expired = time.Hour, 0
	for name, tc := range map[string]struct {
		leases               []fixedLease
		overlaps, misordered int
	}{
		"one lease after the other":    {[]fixedLease{{expired, 1}, {valid, 2}}, 0, 0},
		"two valid leases":             {[]fixedLease{{valid, 1}, {valid, 2}}, 1, 0},
		"three valid leases":           {[]fixedLease{{valid, 1}, {valid, 2}, {valid, 3}}, 2, 0},
		"a lease expired on arrival":   {[]fixedLease{{valid, 1}, {expired, 2}}, 0, 0},
		"a repeated token":             {[]fixedLease{{expired, 2}, {valid, 2}}, 0, 1},
		"a smaller token that expired": {[]fixedLease{{expired, 2}, {expired, 1}}, 0, 1},
		"no tokens":                    {[]fixedLease{{expired, 0}, {valid, 0}}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHistory()
			for _, granted := range tc.leases {
				_, err := h.acquire(t.Context(), func(context.Context, string) (lease, error) { return granted, nil }, "name")
				testkit.Must(t, err)
			}
			if overlaps, misordered := h.violations(); len(overlaps) != tc.overlaps || len(misordered) != tc.misordered {
				t.Errorf("got %v and %v, want %d overlaps and %d tokens out of order", overlaps, misordered, tc.overlaps, tc.misordered)
			}
		})
	}
}
