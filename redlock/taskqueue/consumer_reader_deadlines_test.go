package taskqueue_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A lossyConn silently discards the writes for which drops returns true. If noDeadlines is true, it rejects read deadlines.
type lossyConn struct {
	net.Conn
	noDeadlines bool
	drops       func(request []byte) bool
}

func (c lossyConn) Write(request []byte) (int, error) {
	if c.drops(request) {
		return len(request), nil
	}
	return c.Conn.Write(request)
}

func (c lossyConn) SetReadDeadline(at time.Time) error {
	if c.noDeadlines {
		return errors.ErrUnsupported
	}
	return c.Conn.SetReadDeadline(at)
}

// connectLossy returns a client with timeouts of -2, which loses the first request that contains the text lost, unless that is "".
func (s *simulation) connectLossy(noDeadlines bool, lost string) *redis.Client {
	_, link := s.connect()
	var dropped atomic.Bool
	drops := func(request []byte) bool {
		return lost != "" && bytes.Contains(request, []byte(lost)) && !dropped.Swap(true)
	}
	opts := link.Options()
	opts.ReadTimeout, opts.WriteTimeout = -2, -2
	opts.Dialer = func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := link.Dial(ctx)
		if err != nil {
			return nil, err
		}
		return lossyConn{conn, noDeadlines, drops}, nil
	}
	return client(s.t, opts)
}

var blockingConsume = taskqueue.ConsumeArgs{Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "one", Count: 1, Block: 2 * time.Second}

func TestConsume_TimesOutOnDroppedConnectionIfDeadlinesWork(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, _ *redis.Client) {
		c := s.connectLossy(false, "\r\nblock\r\n$4\r\n1000\r\n") // the first read that waits
		defer time.AfterFunc(time.Minute, func() { _ = c.Close() }).Stop()
		if _, err := newQueue(t, c).Consume(t.Context(), blockingConsume); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Consume() = %v, want a timeout", err)
		}
	})
}

func TestConsume_LosesNoEntryIfDeadlinesFail(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		createGroups(t, c, taskqueue.DefaultGroup)
		q := newQueue(t, s.connectLossy(true, ""))
		for range 2 {
			time.AfterFunc(500*time.Millisecond, func() { // while Consume waits
				c.XAdd(t.Context(), &redis.XAddArgs{Stream: tasksKey, Values: []any{"payload", `"task"`}})
			})
			consumeOne(t, q, blockingConsume)
		}
	})
}

func TestConsumer_RunsTasksAfterClientIDGetsNoReply(t *testing.T) {
	simulate(t, func(t *testing.T, s *simulation, c *redis.Client) {
		var l timeline
		start(t, s.connectLossy(true, "\r\nid\r\n"), l.handler(between(0, 0)))
		time.Sleep(15 * time.Second)
		published := time.Now()
		publish(t, c, "task")
		if took := l.await(t, "task", 1)[0].Sub(published); took > time.Second {
			t.Errorf("the task started after %v, want at most 1s", took)
		}
	})
}
