package fence_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/fence"
)

func TestCheck_AcceptsOnlyValidTokensNotBelowNewestSeen(t *testing.T) {
	tests := map[string]struct {
		token, newest uint64
		want          error
	}{
		"the first":                     {34, 0, nil},
		"a later holder":                {35, 34, nil},
		"the same holder again":         {34, 34, nil},
		"an earlier holder":             {33, 34, fence.ErrStale},
		"the largest after the largest": {fence.MaxToken, fence.MaxToken, nil},
		"one under the largest":         {fence.MaxToken - 1, fence.MaxToken, fence.ErrStale},
		"none":                          {0, 34, fence.ErrBadToken},
		"none, where there was none":    {0, 0, fence.ErrBadToken},
		"over the largest":              {fence.MaxToken + 1, 34, fence.ErrBadToken},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if err := fence.Check("x", tc.token, tc.newest); !errors.Is(err, tc.want) {
				t.Errorf("Check(%d, newest %d) = %v, want %v", tc.token, tc.newest, err, tc.want)
			}
		})
	}
}

func TestStaleError_NamesResourceTokensAndCause(t *testing.T) {
	err := fence.Check("account 42", 33, 34)
	const want = `fence: stale token: "account 42" has seen token 34, newer than 33: the lock has passed to another holder`
	if err == nil || err.Error() != want {
		t.Errorf("error %v\nwant  %s", err, want)
	}
}

// A register is a shared variable that lock holders read and then write. An update is lost if a holder overwrites a value
// that it has not read.
type register struct {
	version int
	newest  uint64
	guard   func(r *register, token uint64, writing bool) bool // reports whether the token is admitted
}

func (r *register) admitted(token uint64) bool {
	if fence.Check("register", token, r.newest) != nil {
		return false
	}
	r.newest = token
	return true
}

// play makes holders with the tokens 1, 2 and so on take steps in the given order. Each holder reads, writes, reads and
// writes, and stops once it is refused. play returns how many updates were lost, and how many writes were admitted.
func (r *register) play(schedule []int) (lost, writes int) {
	type holder struct {
		step, read int
		stopped    bool
	}
	holders := make(map[int]*holder)
	for _, number := range schedule {
		h := holders[number]
		if h == nil {
			h = &holder{}
			holders[number] = h
		}
		writing := h.step%2 == 1
		h.step++
		if h.stopped || !r.guard(r, uint64(number), writing) {
			h.stopped = true
			continue
		}
		if !writing {
			h.read = r.version
			continue
		}
		if h.read != r.version {
			lost++
		}
		writes++
		r.version = 100*number + h.step
	}
	return lost, writes
}

// This test tries every interleaving of three holders with four steps each, which covers all ways in which leases can
// overlap. If tokens are checked on both reads and writes, no update is lost. If either check is missing, some are.
func TestCheck_OnReadsAndWritesLosesNoUpdateInAnyInterleaving(t *testing.T) {
	guards := map[string]struct {
		guard func(r *register, token uint64, writing bool) bool
		loses bool
	}{
		"no guard":                          {func(*register, uint64, bool) bool { return true }, true},
		"on writes alone":                   {func(r *register, token uint64, writing bool) bool { return !writing || r.admitted(token) }, true},
		"on reads alone":                    {func(r *register, token uint64, writing bool) bool { return writing || r.admitted(token) }, true},
		"on both":                           {func(r *register, token uint64, _ bool) bool { return r.admitted(token) }, false},
		"on both, rejecting an equal token": {func(r *register, token uint64, _ bool) bool { return token > r.newest && r.admitted(token) }, false},
	}
	for name, tc := range guards {
		t.Run(name, func(t *testing.T) {
			schedules, lost, writes := 0, 0, 0
			var extend func(schedule []int, left [3]int)
			extend = func(schedule []int, left [3]int) {
				if left == [3]int{} {
					r := &register{guard: tc.guard}
					l, w := r.play(schedule)
					schedules, lost, writes = schedules+1, lost+l, writes+w
					return
				}
				for i, n := range left {
					if n > 0 {
						next := left
						next[i]--
						extend(append(slices.Clip(schedule), i+1), next)
					}
				}
			}
			extend(nil, [3]int{4, 4, 4})
			t.Logf("%d orders, %d writes taken, %d updates lost", schedules, writes, lost)
			if schedules != 34650 || lost > 0 != tc.loses {
				t.Errorf("%d updates lost in %d orders, want some: %v", lost, schedules, tc.loses)
			}
			// Rejecting an equal token loses no update, but only because it refuses every write: the holder's own read has
			// already recorded that token.
			if useless := name == "on both, rejecting an equal token"; writes == 0 != useless {
				t.Errorf("%d writes were admitted, want none only if equal tokens are rejected", writes)
			}
		})
	}
}
