package leader_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock/leader"
)

// liveness fails only if the leader's function ignores its canceled context.
func liveness(elector *leader.Elector) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := elector.Healthy(time.Minute); errors.Is(err, leader.ErrStuck) {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
}

// This is the probe of docs/reference/leader.md.
func TestLivenessProbe_RestartsOnlyStuckLeaderDuringDatabaseOutage(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		var down atomic.Bool
		check := leader.WithHealthCheck(func(context.Context) error {
			if down.Load() {
				return errors.New("the database is down")
			}
			return nil
		}, time.Second)
		stuck, follower := f.process("a").elector(check), f.process("b").elector(check)
		wantAlive := func(what string, e *leader.Elector, want bool) {
			t.Helper()
			reply := httptest.NewRecorder()
			if liveness(e)(reply, nil); (reply.Code == http.StatusOK) != want {
				t.Errorf("%s: the probe replies %d %s", what, reply.Code, reply.Body)
			}
		}
		wantAlive("before Run", stuck, true)
		run(t, stuck, func(context.Context, leader.Term) error { <-t.Context().Done(); return nil })
		sleep(2 * time.Minute)
		wantAlive("work that hangs while its context is live", stuck, true)
		down.Store(true)
		run(t, follower, leader.Idle)
		sleep(2 * time.Minute)
		wantIs(t, "Healthy of the follower", follower.Healthy(time.Minute), leader.ErrUnhealthy)
		wantAlive("a follower", follower, true)
		wantAlive("work that ignores its context", stuck, false)
	})
}

func TestResign_GivesUpRoleEvenIfContextIsDone(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		e := f.process("a").elector()
		run(t, e, leader.Idle)
		sleep(time.Second)
		term, _ := e.Term()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := e.Resign(ctx); err != nil {
			wantIs(t, "Resign", err, context.Canceled)
		}
		wantIs(t, "the end of the term", context.Cause(term.Context()), leader.ErrResigned)
	})
}
