package quorumtest

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

var nodeChecks = checks{
	"it has a name, and keeps it": func(a *client) {
		name := a.Node.Name()
		a.wantEntry(nothing)
		if again := a.Node.Name(); name == "" || again != name {
			a.Errorf("names = %q, then %q", name, again)
		}
	},
	"a cancelled question fails without effect": func(a *client) {
		ctx, cancel := context.WithTimeout(a.Context(), patience)
		cancel()
		a.wantNoEffect(ctx)
	},
	"a question whose deadline is over fails without effect": func(a *client) {
		ctx, cancel := context.WithDeadline(a.Context(), time.Now().Add(-time.Second))
		defer cancel()
		a.wantNoEffect(ctx)
	},
	"closing ends": func(a *client) {
		a.want(quorum.Mine, a.op(quorum.Acquire, time.Second))
		a.wantClosing()
	},
	"closing without ever asking ends": (*client).wantClosing,
}

// wantClosing closes the node, which has to end in time and without an error.
func (a *client) wantClosing() {
	a.Helper()
	closed := make(chan error, 1)
	go func() { closed <- a.Node.Close() }()
	if err := await(a, closed, "the end of Close"); err != nil {
		a.Errorf("Close: %v", err)
	}
}

// wantNoEffect asks with a context that has ended.
func (a *client) wantNoEffect(ended context.Context) {
	a.Helper()
	for i, answer := range a.Node.Ask(ended, []quorum.Op{a.op(quorum.Acquire, long), a.op(quorum.Heal, long)}) {
		if answer.Verdict != quorum.Failed || answer.Err == nil {
			a.Errorf("operation %d = %v (%v), want failed with an error", i, answer.Verdict, answer.Err)
		}
	}
	a.wantEntry(nothing)
}
