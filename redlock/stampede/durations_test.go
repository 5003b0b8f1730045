package stampede_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// ways are all ways to store a value for a time that the program has computed.
var ways = map[string]func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error{
	"Load.SetTTL": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		return load(ctx, c, key, func(l *stampede.Load) { l.SetTTL(ttl) })
	},
	"WithTTL for a call": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		return load(ctx, c, key, func(*stampede.Load) {}, stampede.WithTTL(ttl))
	},
	"Put": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		return c.Put(ctx, key, "v", ttl)
	},
	"Claim.Set": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		_, claim, err := c.Lock(ctx, key, 0)
		if err != nil {
			return err
		}
		return claim.Set(ctx, "v", ttl)
	},
	"PutFor": func(ctx context.Context, c *stampede.Cache[string], key string, ttl time.Duration) error {
		_, claim, err := c.Lock(ctx, key, 0)
		if err != nil {
			return err
		}
		defer func() { _ = claim.Fail(ctx, nil) }()
		return c.PutFor(ctx, key, "v", ttl, claim.Token())
	},
}

func load(ctx context.Context, c *stampede.Cache[string], key string, set func(*stampede.Load), opts ...stampede.CallOption) error {
	entry, err := c.GetOrLoad(ctx, key, func(_ context.Context, l *stampede.Load) (string, error) {
		set(l)
		return "v", nil
	}, opts...)
	if err == nil && entry.Value != "v" {
		return errors.New("the loaded value was not returned")
	}
	return err
}

// A program that computes a TTL, as from the expiry of a token, gets its value in any case, and nobody waits after it.
func TestComputedTTLsAreAccepted(t *testing.T) {
	s := newTestEnv(t)
	c, client := s.cache(stampede.WithJitter(0)), s.client()
	tests := map[string]struct{ ttl, kept time.Duration }{
		"an hour, less the time that passed since": {time.Hour - time.Nanosecond, time.Hour},
		"longer than any TTL":                      {math.MaxInt64, stampede.MaxTTL},
		"less than a millisecond":                  {999 * time.Microsecond, 0},
		"the value has just expired":               {-time.Second, 0},
	}
	for way, store := range ways {
		for name, tc := range tests {
			t.Run(way+": "+name, func(t *testing.T) {
				key := way + name
				if err := store(t.Context(), c, key, tc.ttl); err != nil {
					t.Errorf("error = %v, want none", err)
				}
				left := max(client.PTTL(t.Context(), "rl:{"+key+"}:v").Val(), 0)
				if left > tc.kept || left < tc.kept-time.Minute {
					t.Errorf("the value is kept for %v, want %v", left, tc.kept)
				}
				checkFree(t, c, key, tc.kept > 0)
			})
		}
	}
}

// checkFree fails the test if the next caller has to wait for the end of a claim.
func checkFree(t *testing.T, c *stampede.Cache[string], key string, stored bool) {
	t.Helper()
	decision, claim, err := c.Lock(t.Context(), key, 20*time.Second)
	must(t, err)
	if claim != nil {
		must(t, claim.Fail(t.Context(), nil))
	}
	if stored != (decision == stampede.ToWait) {
		t.Errorf("the next caller is told to %v", decision)
	}
}

// A value that is over replaces an older one.
func TestPutOfAnExpiredValueDeletesTheOldOne(t *testing.T) {
	c := newTestEnv(t).cache()
	must(t, c.Put(t.Context(), "k", "old", time.Hour))
	must(t, c.Put(t.Context(), "k", "new", -time.Second))
	if entry, found, err := c.Get(t.Context(), "k"); found || err != nil {
		t.Errorf("Get = %+v, %v, %v; want none", entry, found, err)
	}
}

func TestOptionsAreRoundedDown(t *testing.T) {
	const bit = time.Microsecond
	s := newTestEnv(t)
	c := s.cache(stampede.WithTTL(time.Minute+bit), stampede.WithStale(time.Minute+bit), stampede.WithStaleIfError(time.Minute+bit),
		stampede.WithLockTTL(time.Second+bit), stampede.WithLoadTimeout(time.Minute+bit), stampede.WithNegativeTTL(time.Minute+bit),
		stampede.WithErrorTTL(time.Minute+bit), stampede.WithPollFallback(time.Second+bit), stampede.WithJitter(0))
	must(t, load(t.Context(), c, "k", func(l *stampede.Load) { l.SetStale(-bit) }))
	if left := s.client().PTTL(t.Context(), "rl:{k}:v").Val(); left > 2*time.Minute || left < time.Minute {
		t.Errorf("the value is kept for %v, want 2m", left)
	}
}

// An error in the middle of a claim ends the claim: the next caller loads at once.
func TestAnErrorEndsTheClaim(t *testing.T) {
	s := newTestEnv(t)
	client := s.client()
	full := func(limit string) { must(t, client.ConfigSet(t.Context(), "maxmemory", limit).Err()) }
	for name, end := range map[string]func(claim *stampede.Claim[string]) error{
		"Set without a context":  func(claim *stampede.Claim[string]) error { return claim.Set(nil, "v", 0) },            //nolint:staticcheck // that is the point
		"Fail without a context": func(claim *stampede.Claim[string]) error { return claim.Fail(nil, context.Canceled) }, //nolint:staticcheck // that is the point
		"a full data server": func(claim *stampede.Claim[string]) error {
			full("1")
			defer full("0")
			err := claim.Set(t.Context(), "v", 0)
			if !redis.IsOOMError(err) {
				t.Errorf("Set = %v, want that the memory is full", err)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := s.cache()
			if err := end(mustLock(t, c, name)); err == nil {
				t.Error("no error")
			}
			if client.Exists(t.Context(), "rl:{"+name+"}:l").Val() != 0 {
				t.Error("the claim is still there")
			}
			checkFree(t, c, name, false)
		})
	}
}
