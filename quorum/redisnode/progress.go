package redisnode

import (
	"context"
	"net/http/httptrace"
	"sync/atomic"
)

// A step is one part of opening a connection, as errors name it.
type step string

const (
	stepCredentials step = "getting the credentials"
	stepDialer      step = "the Dialer"
	stepLookup      step = "the name lookup"
	stepConnect     step = "connecting"
	stepTLS         step = "the TLS handshake"
	stepLogin       step = "the first request to Redis"
	stepOnConnect   step = "OnConnect"
	stepFirstReply  step = "the first command"
)

func (s step) isDialing() bool {
	return s == stepDialer || s == stepLookup || s == stepConnect || s == stepTLS
}

// A progress records which step the opening of a connection has reached, so that an error can name the slow one. Its
// zero value is at the first step. All methods may be called from several goroutines.
type progress struct{ step atomic.Value }

func (p *progress) reach(s step) { p.step.Store(s) }

func (p *progress) current() step {
	if s, started := p.step.Load().(step); started {
		return s
	}
	return stepCredentials // go-redis fetches the credentials before its first write, which dials
}

// traceDial returns a context that makes package net report the steps of a dial to p. This also works with a custom Dialer,
// such as the one that go-redis puts into every client's options, if the Dialer passes the context on.
func (p *progress) traceDial(ctx context.Context, usesTLS bool) context.Context {
	p.reach(stepDialer)
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart:     func(httptrace.DNSStartInfo) { p.reach(stepLookup) },
		ConnectStart: func(string, string) { p.reach(stepConnect) },
		ConnectDone: func(_, _ string, err error) {
			switch {
			case err != nil:
			case usesTLS:
				p.reach(stepTLS)
			default:
				p.reach(stepDialer)
			}
		},
	})
}
