package main

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// Cache has the calls of a Client that concern cached values.
type Cache struct{ c *Client }

// A Value is a value of the cache.
type Value struct {
	Key, Text string
	Token     uint64 // of the lease under which it was loaded
	Source    string // hit, loaded, ...; missing if the source has no such value
}

// use calls do with the cache, and closes it.
func (c *Cache) use(do func(context.Context, *stampede.Cache[string]) error) error {
	cache, err := stampede.New[string](c.c.data, c.c.locker, stampede.WithPrefix(Prefix), stampede.WithTTL(time.Hour),
		stampede.WithNegativeTTL(time.Hour), stampede.WithErrorTTL(time.Hour), stampede.WithJitter(0),
		stampede.WithPollFallback(time.Hour)) // so that only a notification wakes a waiter
	if err != nil {
		return err
	}
	return errors.Join(do(c.c.ctx, cache), cache.Close())
}

// Broken is the text of a value that the source cannot deliver.
const Broken = "broken"

// Load returns the value of a key. If the cache has none, the source has the given text, or nothing if that is empty.
func (c *Cache) Load(wanted Value, got *Value) error {
	return c.use(func(ctx context.Context, cache *stampede.Cache[string]) error {
		entry, err := cache.GetOrLoad(ctx, wanted.Key, func(context.Context, *stampede.Load) (string, error) {
			switch wanted.Text {
			case "":
				return "", stampede.ErrNotFound
			case Broken:
				return "", errors.New("the source is broken")
			}
			return wanted.Text, nil
		})
		*got = Value{Key: wanted.Key, Text: entry.Value, Token: entry.Token, Source: entry.Source.String()}
		if errors.Is(err, stampede.ErrNotFound) {
			got.Source, err = "missing", nil
		}
		return err
	})
}

// Claim acquires the right to load a key, and returns the token with which any client can store the value.
func (c *Cache) Claim(key string, token *uint64) error {
	return c.use(func(ctx context.Context, cache *stampede.Cache[string]) error {
		decision, claim, err := cache.Lock(ctx, key, 0)
		if err != nil {
			return err
		}
		if decision != stampede.ToLoad {
			return errors.New("somebody else loads " + key)
		}
		*token = claim.Token()
		claim.Leave()
		return nil
	})
}

// Store stores a value for the claim with its token, or without one for a token of 0.
func (c *Cache) Store(v Value, _ *None) error {
	return c.use(func(ctx context.Context, cache *stampede.Cache[string]) error {
		if v.Token == 0 {
			return cache.Put(ctx, v.Key, v.Text, 0)
		}
		return cache.PutFor(ctx, v.Key, v.Text, 0, v.Token)
	})
}

// Invalidate deletes a value.
func (c *Cache) Invalidate(key string, _ *None) error {
	return c.use(func(ctx context.Context, cache *stampede.Cache[string]) error { return cache.Invalidate(ctx, key) })
}
