package redisscript_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A call may have run unless the kind of the failure excludes it.
func TestMayHaveRun(t *testing.T) {
	tests := map[string]struct {
		err  error
		want bool
	}{
		"the server refuses":           {redis.ErrCrossSlot, false},
		"the same, wrapped":            {fmt.Errorf("node: %w", redis.ErrCrossSlot), false},
		"nobody listens":               {&net.OpError{Op: "dial", Err: errors.New("refused")}, false},
		"no connection is free":        {redis.ErrPoolTimeout, false},
		"none may be made":             {redis.ErrPoolExhausted, false},
		"the client is closed":         {redis.ErrClosed, false},
		"the context had ended before": {redisscript.NotSent(context.Canceled), false},
		"the context ended":            {context.Canceled, true},
		"writing failed":               {&net.OpError{Op: "write", Err: errors.New("broken pipe")}, true},
		"reading failed":               {&net.OpError{Op: "read", Err: errors.New("reset")}, true},
		"the connection ended":         {io.EOF, true},
		"an empty answer":              {redis.Nil, true},
	}
	for name, tc := range tests {
		if got := redisscript.MayHaveRun(tc.err); got != tc.want {
			t.Errorf("%s: MayHaveRun(%v) = %v, want %v", name, tc.err, got, tc.want)
		}
	}
}

// A movingSlot is a client whose server refuses some commands with TRYAGAIN, and then runs them.
type movingSlot struct {
	redis.UniversalClient
	refusals int
}

func (m *movingSlot) Process(_ context.Context, cmd redis.Cmder) error {
	if m.refusals--; m.refusals >= 0 {
		cmd.SetErr(tryAgainError{})
	}
	return cmd.Err()
}

type tryAgainError struct{}

func (tryAgainError) Error() string { return "TRYAGAIN Multiple keys request during rehashing of slot" }
func (tryAgainError) RedisError()   {}

// Run waits for a slot that moves, but not for long, and the error then says that nothing was written.
func TestRunWhileASlotMoves(t *testing.T) {
	for refusals, fails := range map[int]bool{3: false, 100: true} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := redisscript.Run(t.Context(), &movingSlot{refusals: refusals}, redisscript.Call{})
			if (err != nil) != fails || fails && redisscript.MayHaveRun(err) || time.Since(began) > time.Second {
				t.Errorf("after %d refusals: %v in %v", refusals, err, time.Since(began))
			}
		})
	}
}
