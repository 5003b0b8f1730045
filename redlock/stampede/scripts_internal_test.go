package stampede

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript/scripttest"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// Redis does not roll back a script. If a script fails because the ACL denies one of its commands, it must have written
// nothing. The test also checks that no script accesses an undeclared key.
func TestScripts_WriteNothingWhenACommandIsDenied(t *testing.T) {
	t.Parallel()
	admin := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	t.Cleanup(func() { _ = admin.Close() })
	n := namesOf(DefaultPrefix, "k")
	value := format.Frame{Mark: 4, Fresh: time.Minute, Hard: time.Minute}.Encode()
	calls := map[string]func(ctx context.Context, d data) error{
		"claim": func(ctx context.Context, d data) error {
			_, err := d.claim(ctx, n, "6-mine", 6, "*", time.Minute)
			return err
		},
		"store": func(ctx context.Context, d data) error {
			_, err := d.store(ctx, n, "5-mine", value, time.Minute, format.MsgValue)
			return err
		},
		"fail": func(ctx context.Context, d data) error {
			_, err := d.fail(ctx, n, "5-mine", time.Minute, format.Message{Kind: format.MsgFailed, Body: []byte("boom")})
			return err
		},
		"renew": func(ctx context.Context, d data) error {
			renewed := make(chan error, 1)
			d.renew(ctx, n, "5-mine", time.Minute, func(_ bool, err error) { renewed <- err })
			return <-renewed
		},
		"put":        func(ctx context.Context, d data) error { return d.put(ctx, n, value, time.Minute) },
		"invalidate": func(ctx context.Context, d data) error { return d.invalidate(ctx, n) },
	}
	scripttest.CoversAll(t, ".", slices.Collect(maps.Keys(calls)))
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			prepare := func() error {
				forgotten := admin.ScriptFlush(t.Context()).Err() // so that the client has to send the script again
				return errors.Join(forgotten, admin.MSet(t.Context(), n.claim, "5-mine", n.failed, "an older error").Err())
			}
			scripttest.AllOrNothing(t, admin, prepare, func(ctx context.Context, c *redis.Client) error {
				return call(ctx, newData(c, clock.Process(), DefaultPrefix, func(string) {}))
			})
		})
	}
}
