package chaos_test

import (
	"context"
	"slices"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/profile"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
	"github.com/quorumlock/quorumlock/redlock"
)

// A neverWokenLock makes one attempt, and then blocks until its context is canceled, like a waiter that is never woken.
type neverWokenLock struct{ experiment.Lock }

func (l neverWokenLock) Acquire(ctx context.Context, name string, terms experiment.Terms) (experiment.Lease, error) {
	terms.Wait = false
	lease, err := l.Lock.Acquire(ctx, name, terms)
	if err != nil {
		<-ctx.Done()
	}
	return lease, err
}

// Each profile tests one mechanism of the lock. A lock without that mechanism must fail the profile within a few seeds;
// otherwise the profile proves nothing.
func TestSimulatedProfiles_DetectLockWithoutRestartGuardOrWakeUps(t *testing.T) {
	skipUnderRace(t)
	tests := map[string]struct {
		without string
		broken  string // the invariant that must be violated
		open    func(m experiment.Member) (experiment.Lock, error)
	}{
		"forgetful": {"the restart guard", "mutual-exclusion", func(m experiment.Member) (experiment.Lock, error) {
			return experiment.Redlock(redlock.WithTTL(m.TTL), redlock.WithGuard(redlock.GuardOff))(m)
		}},
		"waiting": {"being woken", "waking", func(m experiment.Member) (experiment.Lock, error) {
			lock, err := experiment.Redlock()(m)
			return neverWokenLock{lock}, err
		}},
	}
	for _, p := range profile.Profiles() {
		tc, tested := tests[p.Name]
		if !tested {
			continue
		}
		for _, s := range simulators {
			t.Run(s.name+"/"+p.Name, func(t *testing.T) {
				for _, seed := range seeds.Selected(t, 15) {
					scenario := p.Scenario(seed)
					scenario.Load.Open = tc.open
					r, _ := s.play(t, seed, scenario, p.Network)
					if slices.ContainsFunc(r.Verdicts, func(v judge.Verdict) bool { return v.Invariant == tc.broken && v.Total > 0 }) {
						t.Logf("without %s, seed %d breaks %s", tc.without, seed, tc.broken)
						return
					}
				}
				t.Errorf("without %s, no seed violates %s, so the profile proves nothing", tc.without, tc.broken)
			})
		}
	}
}
