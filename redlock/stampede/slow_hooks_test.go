package stampede_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// failingPipelines makes a client's pipelines fail while on is set.
type failingPipelines struct{ on atomic.Bool }

func (*failingPipelines) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*failingPipelines) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (f *failingPipelines) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if f.on.Load() {
			return errors.New("connection reset")
		}
		return next(ctx, cmds)
	}
}

func TestABlockedErrorHookDoesNotStopRenewals(t *testing.T) {
	s := newTestEnv(t)
	client, admin, faults := s.client(), s.client(), new(failingPipelines)
	client.AddHook(faults)
	blocked, unblock := make(chan struct{}, 1), make(chan struct{})
	c := cacheOn(t, client, s.locker(), stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {
		select {
		case blocked <- struct{}{}:
		default:
		}
		<-unblock
	}}))
	defer close(unblock)
	load := newBlockedLoad(t, c)
	defer func() { must(t, load.end("v", nil).err) }()
	faults.on.Store(true)
	<-blocked
	faults.on.Store(false)

	before := admin.PTTL(t.Context(), "rl:{k}:l").Val()
	await(t, "a renewal of the claim", func() bool {
		left := admin.PTTL(t.Context(), "rl:{k}:l").Val()
		renewed := left > before
		before = left
		return renewed
	})
}
