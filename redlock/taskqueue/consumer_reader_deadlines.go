package taskqueue

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A deadlineProbe finds out whether deadlines fail on the connections of a client with a ReadTimeout of -2. go-redis sets a
// deadline for a blocking read even then. A read on a pooled connection needs that deadline if it works: the reader cannot close
// such a connection, so nothing else would end the read after the connection was silently dropped.
type deadlineProbe struct {
	// known is true once the probe has a result. fail is that result.
	known, fail atomic.Bool
}

// run probes the client's connections, unless the result is known or does not matter. If the server is unreachable, the result
// stays unknown.
func (p *deadlineProbe) run(ctx context.Context, client redis.UniversalClient, m member) {
	if !redisscript.AvoidsDeadlines(client) || p.known.Load() {
		return
	}
	// A read of the pending entries after the greatest ID returns at once and delivers nothing, so its reply may be lost.
	cmd := readCommand(ctx, client, m, lastEntryID, 1, time.Millisecond)
	switch err := client.Process(ctx, cmd); {
	case hasReplied(err), errors.Is(err, os.ErrDeadlineExceeded):
		p.known.Store(true)
	case hasReplied(client.Process(ctx, withoutReadTimeout(ctx, cmd))):
		p.fail.Store(true)
		p.known.Store(true)
	}
}

// hasReplied reports whether a command with the result err has got a reply from the server.
func hasReplied(err error) bool { return err == nil || errors.Is(err, redis.Nil) || isServerError(err) }

// withoutReadTimeout returns a copy of cmd for which go-redis sets no deadline of its own.
func withoutReadTimeout(ctx context.Context, cmd noRetryRead) noRetryRead {
	plain := redis.NewXStreamSliceCmd(ctx, cmd.Args()...)
	plain.SetFirstKeyPos(int8(len(cmd.Args()) - 2)) // the arguments end with the stream and its ID
	return noRetryRead{plain}
}
