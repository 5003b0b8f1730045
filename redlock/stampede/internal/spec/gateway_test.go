package spec_test

// This file has the scenarios for the gateway, whose cache takes no options.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// gateway starts a gateway, and returns a client of it.
func (w *world) gateway() *redis.Client {
	g, err := gateway.New(w.locker(), w.client(), gateway.WithLogger(w.log.logger()), gateway.WithDataTimeout(w.deadline))
	testkit.Must(w.t, err)
	near, far := net.Pipe()
	listener := &pipeListener{conns: make(chan net.Conn, 1), addr: far.LocalAddr()}
	listener.conns <- far
	var serving sync.WaitGroup
	serving.Go(func() { _ = g.Serve(listener) }) // returns ErrClosed
	client := redis.NewClient(&redis.Options{
		Addr: "127.0.0.1:0", Protocol: 2, DisableIdentity: true, MaxRetries: -1, ReadTimeout: forever, PipelinePoolSize: -1,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
		Dialer:                   func(context.Context, string, string) (net.Conn, error) { return near, nil },
	})
	w.t.Cleanup(func() {
		testkit.Must(w.t, errors.Join(client.Close(), g.Close()))
		serving.Wait()
	})
	return client
}

// A pipeListener accepts one in-memory connection, which works in virtual time.
type pipeListener struct {
	conns chan net.Conn
	addr  net.Addr
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-l.conns; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.conns) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return l.addr }

// describeReply returns a reply, or the code of an error reply.
func describeReply(cmd *redis.Cmd) string {
	switch err := cmd.Err(); {
	case errors.Is(err, redis.Nil):
		return "nil"
	case err != nil:
		code, _, _ := strings.Cut(err.Error(), " ")
		return code
	}
	return fmt.Sprint(cmd.Val())
}

func gatewayLoad(withToken bool) func(*world, []stampede.Option) string {
	return func(w *world, _ []stampede.Option) string {
		return each(w, []*redis.Client{w.gateway(), w.gateway()}, func(ctx context.Context, client *redis.Client) string {
			lock, set := []any{"CACHE.LOCK", key, w.deadline.Milliseconds() / 2, w.deadline.Milliseconds(), "BLOCK"}, []any{"CACHE.SET", key, "new", 60000}
			if withToken {
				lock = append(lock, "TOKEN")
			}
			reply := client.Do(ctx, lock...)
			decision := describeReply(reply)
			if pair, is := reply.Val().([]any); is {
				decision, set = fmt.Sprint(pair[0]), append(set, "TOKEN", pair[1])
			}
			switch decision {
			case "WAIT":
				return describeReply(client.Do(ctx, "CACHE.GET", key))
			case "LOAD":
				if _, err := w.source.load(ctx, &stampede.Load{Key: key}); err != nil {
					return "no value"
				}
				return describeReply(client.Do(ctx, set...))
			}
			return decision
		})
	}
}

func (w *world) send(command ...any) string {
	client := w.gateway()
	return w.timed(func(ctx context.Context) string { return describeReply(client.Do(ctx, command...)) })
}

func gatewayGet(w *world, _ []stampede.Option) string { return w.send("CACHE.GET", key) }

func gatewayWrite(command ...any) func(*world, []stampede.Option) string {
	return func(w *world, _ []stampede.Option) string { return w.send(command...) + ", then " + w.stored() }
}
