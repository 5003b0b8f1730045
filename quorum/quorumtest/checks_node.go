package quorumtest

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var nodeChecks = checks{
	"Name is nonempty and constant": func(a *client) {
		name := a.Node.Name()
		a.wantEntry(nothing)
		if again := a.Node.Name(); name == "" || again != name {
			a.Errorf("Name() = %q, then %q, want one nonempty name", name, again)
		}
	},
	"a canceled request fails without effect": func(a *client) {
		ctx, cancel := context.WithTimeout(a.Context(), patience)
		cancel()
		a.wantNoEffect(ctx)
	},
	"a request past its deadline fails without effect": func(a *client) {
		ctx, cancel := context.WithDeadline(a.Context(), time.Now().Add(-time.Second))
		defer cancel()
		a.wantNoEffect(ctx)
	},
	"Close returns after use": func(a *client) {
		a.want(quorum.Mine, a.op(quorum.Acquire, time.Second))
		a.wantClosing()
	},
	"Close returns on an unused node": (*client).wantClosing,
}

// wantClosing checks that Close returns in time and without an error.
func (a *client) wantClosing() {
	a.Helper()
	closed := make(chan error, 1)
	go func() { closed <- a.Node.Close() }()
	if err := await(a, closed, "the end of Close"); err != nil {
		a.Errorf("Close: %v", err)
	}
}

// wantNoEffect checks that requests with a canceled or expired context fail, and write nothing.
func (a *client) wantNoEffect(ended context.Context) {
	a.Helper()
	for i, answer := range a.Node.Ask(ended, []quorum.Op{a.op(quorum.Acquire, long), a.op(quorum.Heal, long)}) {
		if answer.Verdict != quorum.Failed || answer.Err == nil {
			a.Errorf("operation %d = %v (%v), want failed with an error", i, answer.Verdict, answer.Err)
		}
	}
	a.wantEntry(nothing)
}
