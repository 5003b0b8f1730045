package dial

import (
	"context"
	"net/http/httptrace"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// A Step is one part of opening a connection, as errors name it.
type Step string

// The steps, in order. A dialer with a Finder has one more after the first, which names the servers that it asks.
const (
	stepCredentials Step = "getting the credentials"
	stepDialer      Step = "the Dialer"
	stepResolve     Step = "the name lookup"
	stepConnect     Step = "connecting"
	stepTLS         Step = "the TLS handshake"
	stepLogin       Step = "the first request to Redis"
	StepOnConnect   Step = "OnConnect"
	StepFirstReply  Step = "the first command"
)

// IsDialing reports whether s is a part of the dial, whose errors name their step.
func (s Step) IsDialing() bool {
	return s != stepCredentials && s != stepLogin && s != StepOnConnect && s != StepFirstReply
}

// A Progress records which step the opening of a connection has reached, so that an error can name the slow one. Its
// zero value is at the first step. All methods may be called from several goroutines.
type Progress struct {
	step   atomic.Value
	target atomic.Pointer[lookup.Candidate]
	// pinned is the candidate to dial without a lookup, or nil.
	pinned *lookup.Candidate
}

// PinnedTo returns a Progress for a dial that goes to target, without asking the Finder or reporting a failure to it. With a nil
// target, the dial is an ordinary one.
func PinnedTo(target *lookup.Candidate) *Progress { return &Progress{pinned: target} }

// Target returns the candidate that is being connected to, or nil if no Finder has chosen one.
func (p *Progress) Target() *lookup.Candidate { return p.target.Load() }

// Attribute returns err as a [*TargetError] for the current target. It returns nil if err is nil.
func (p *Progress) Attribute(err error) error {
	if err == nil {
		return nil
	}
	return &TargetError{Err: err, Target: p.Target()}
}

// Reach records that step s has begun.
func (p *Progress) Reach(s Step) { p.step.Store(s) }

// Current returns the step that has begun last.
func (p *Progress) Current() Step {
	if s, started := p.step.Load().(Step); started {
		return s
	}
	return stepCredentials // go-redis fetches the credentials before its first write, which dials
}

// traceDial returns a context that makes package net report the steps of a dial to p. This also works with a custom Dialer,
// such as the one that go-redis puts into every client's options, if the Dialer passes the context on.
func (p *Progress) traceDial(ctx context.Context, usesTLS bool) context.Context {
	p.Reach(stepDialer)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart:     func(httptrace.DNSStartInfo) { p.Reach(stepResolve) },
		ConnectStart: func(string, string) { p.Reach(stepConnect) },
		ConnectDone: func(_, _ string, err error) {
			switch {
			case err != nil:
			case usesTLS:
				p.Reach(stepTLS)
			default:
				p.Reach(stepDialer)
			}
		},
	})
}
