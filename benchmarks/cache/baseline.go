package cache

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// BareGet returns a baseline that is not a real cache, and answers each hit with one GET. Only a miss also sends
// a SET.
func BareGet() Subject { return bareGet{} }

type bareGet struct{}

func (bareGet) Name() string { return "baseline GET" }
func (bareGet) About() string {
	return "not a cache: a bare GET with go-redis for each hit"
}
func (bareGet) HitsOnly() {}

func (bareGet) OpenCache(_ context.Context, site Site) (Client, error) {
	return bareClient{redis.NewClient(&redis.Options{Addr: site.Data, PoolSize: site.PoolSize})}, nil
}

type bareClient struct{ *redis.Client }

func (c bareClient) Get(ctx context.Context, key string, load func(context.Context) (string, error)) (string, error) {
	value, err := c.Client.Get(ctx, key).Result()
	if !errors.Is(err, redis.Nil) {
		return value, err
	}
	if value, err = load(ctx); err != nil {
		return "", err
	}
	return value, c.Set(ctx, key, value, time.Hour).Err()
}
