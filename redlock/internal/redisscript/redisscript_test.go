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

// After a failure, a script may have run on the server unless the error shows that the request was refused or never sent.
func TestMayHaveRun_FalseOnlyIfScriptWasRefusedOrNotSent(t *testing.T) {
	tests := map[string]struct {
		err  error
		want bool
	}{
		"the server refuses":                {redis.ErrCrossSlot, false},
		"the server refuses, wrapped error": {fmt.Errorf("node: %w", redis.ErrCrossSlot), false},
		"nobody listens":                    {&net.OpError{Op: "dial", Err: errors.New("refused")}, false},
		"no connection is free":             {redis.ErrPoolTimeout, false},
		"the pool is exhausted":             {redis.ErrPoolExhausted, false},
		"the client is closed":              {redis.ErrClosed, false},
		"canceled before sending":           {redisscript.NotSent(context.Canceled), false},
		"canceled after sending":            {context.Canceled, true},
		"writing failed":                    {&net.OpError{Op: "write", Err: errors.New("broken pipe")}, true},
		"reading failed":                    {&net.OpError{Op: "read", Err: errors.New("reset")}, true},
		"the connection ended":              {io.EOF, true},
		"an empty answer":                   {redis.Nil, true},
	}
	for name, tc := range tests {
		if got := redisscript.MayHaveRun(tc.err); got != tc.want {
			t.Errorf("%s: MayHaveRun(%v) = %v, want %v", name, tc.err, got, tc.want)
		}
	}
}

// A movingSlot is a client whose server, as during a Cluster slot migration, refuses the first commands with TRYAGAIN.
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

// Run retries TRYAGAIN during a Cluster slot migration, for less than a second. If it gives up, the error shows that the
// script has not run.
func TestRun_RetriesBrieflyDuringSlotMigration(t *testing.T) {
	for refusals, fails := range map[int]bool{3: false, 100: true} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := redisscript.Run(t.Context(), &movingSlot{refusals: refusals}, redisscript.Call{Script: redisscript.New("noop", "return 1")})
			if (err != nil) != fails || fails && redisscript.MayHaveRun(err) || time.Since(began) > time.Second {
				t.Errorf("after %d refusals, Run returned %v after %v; want an error only for 100 refusals, and a return within a second", refusals, err, time.Since(began))
			}
		})
	}
}
