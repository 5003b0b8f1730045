package measure

import (
	"context"
	"fmt"
	"time"
)

// expireSoon gives the keys that match ARGV[1] a TTL of ARGV[2] milliseconds, and returns the number of all other keys.
const expireSoon = `
local keys = redis.call('KEYS', ARGV[1])
for _, key in ipairs(keys) do
  redis.call('PEXPIRE', key, ARGV[2])
end
return redis.call('DBSIZE') - #keys`

// Expire brings the expiry of all keys that match a pattern forward, waits until the servers have removed them, and returns
// what the removal has cost. Keys with a long TTL cause that work after a measurement has ended.
func (f *Fleet) Expire(ctx context.Context, pattern string) (ServerUsage, error) {
	const (
		ttl  = 100 * time.Millisecond // lets the measurement begin before the first key expires
		poll = 50 * time.Millisecond
	)
	others := make([]int64, len(f.clients))
	for i, client := range f.clients {
		var err error
		if others[i], err = client.Eval(ctx, expireSoon, nil, pattern, ttl.Milliseconds()).Int64(); err != nil {
			return ServerUsage{}, fmt.Errorf("expiring the keys %s: %w", pattern, err)
		}
	}
	return During(ctx, f, func() error {
		for i := 0; i < len(f.clients); {
			keys, err := f.clients[i].DBSize(ctx).Result()
			if err == nil && keys <= others[i] {
				i++
			} else if err == nil {
				err = Sleep(ctx, poll)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
