package taskqueue

import (
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A fencedClient runs the scripts that begin with fence.lua.
type fencedClient struct {
	client redis.UniversalClient
	names  names
	// token is the fencing token of the leader's term, or 0 if the caller is not a leader.
	token uint64
}

// run runs a script that replies with want integers. The result has that length even after an error, so callers can index
// it.
func (c fencedClient) run(ctx context.Context, want int, s redisscript.Script, keys []string, args ...any) ([]int64, error) {
	raw, err := c.runRaw(ctx, s, keys, args...)
	if err != nil {
		return make([]int64, want), err
	}
	numbers, ok := listOf[int64](raw)
	if !ok || len(numbers) != want {
		return make([]int64, want), replyError(s.Name, raw)
	}
	return numbers, nil
}

// runRaw runs a script with the fencing token and returns its reply. It returns ErrStale if a newer leader has acted.
func (c fencedClient) runRaw(ctx context.Context, s redisscript.Script, keys []string, args ...any) (any, error) {
	token := ""
	if c.token > 0 {
		token = fmt.Sprint(c.token)
	}
	raw, err := run(ctx, c.client, redisscript.Call{
		Script: s, Keys: append([]string{c.names.fence}, keys...), Args: append([]any{token}, args...),
	})
	if list, _ := raw.([]any); len(list) > 0 && list[0] == any(int64(-1)) {
		return nil, fmt.Errorf("%w: this fencing token is %d, the newest is %v", ErrStale, c.token, list[1:])
	}
	return raw, err
}
