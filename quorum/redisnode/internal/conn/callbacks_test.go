package conn

import (
	"context"
	"errors"
	"net"
	"runtime"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

type nilError struct{ text string }

func (e *nilError) Error() string { return e.text }

func TestOpen_FaultOfCallbackFailsOnlyThatConnection(t *testing.T) {
	addr := quorumtest.RedisServer(t).Addr()
	for fault, commit := range map[string]func() error{
		"panic":       func() error { panic("a bug") },
		"Goexit":      func() error { runtime.Goexit(); return nil },
		"nil pointer": func() error { return (*nilError)(nil) },
	} {
		for callback, opts := range map[string]*redis.Options{
			"OnConnect":   {OnConnect: func(context.Context, *redis.Conn) error { return commit() }},
			"Dialer":      {Dialer: func(context.Context, string, string) (net.Conn, error) { return nil, commit() }},
			"credentials": {CredentialsProviderContext: func(context.Context) (string, string, error) { return "", "", commit() }},
		} {
			t.Run(callback+"/"+fault, func(t *testing.T) {
				opts.Addr = addr
				d := dial.New(opts)
				defer d.Join()
				defer d.Stop()
				err := NewConnector(opts, d, nil, clock.Process()).Open(t.Context(), new(Conn), new(dial.Progress), Hooks{})
				if _, is := errors.AsType[*usercode.Fault](err); !is {
					t.Errorf("Open = %v, want the fault as its error", err)
				}
			})
		}
	}
}
