package redisscript

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// CheckClient returns an error if client is nil, or is a nil pointer such as (*redis.Client)(nil).
func CheckClient(client redis.UniversalClient) error {
	if v := reflect.ValueOf(client); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return errors.New("the client is nil")
	}
	return nil
}

// A Cluster is a [*redis.ClusterClient], or a wrapper that embeds one.
type Cluster interface {
	ForEachMaster(ctx context.Context, fn func(context.Context, *redis.Client) error) error
	MasterForKey(ctx context.Context, key string) (*redis.Client, error)
	ReloadState(ctx context.Context)
}

// A ring is a [*redis.Ring], or a wrapper that embeds one.
type ring interface {
	ForEachShard(ctx context.Context, fn func(context.Context, *redis.Client) error) error
}

// IsSharded reports whether a client picks the server by the hash tag of a key; see [CheckSlot]. It does no I/O.
func IsSharded(client redis.UniversalClient) bool {
	switch client.(type) {
	case Cluster, ring:
		return true
	}
	return hidesShards(client)
}

// hidesShards reports whether client is a wrapper, such as [redis.AutoPipeliner], that gives no access to the shards of the client
// behind it.
//
// The interface of a client has no method that tells. But without keys, Watch sends nothing: a client of one server just calls the
// function, and a sharded client refuses, because it needs a key to pick the server.
func hidesShards(client redis.UniversalClient) (hides bool) {
	switch client.(type) {
	case *redis.Client, Cluster, ring:
		return false
	}
	defer func() { _ = recover() }() // a test double may implement only some methods
	ctx, cancel := context.WithTimeout(context.Background(), maxDetectionTime)
	defer cancel()
	err := client.Watch(ctx, func(*redis.Tx) error { return nil })
	return err != nil && strings.Contains(err.Error(), "requires at least one key")
}

// maxDetectionTime limits hidesShards for a [redis.MultiDBClient], which may first choose another database.
const maxDetectionTime = time.Second

// ForEachServer calls fn with a client for each server that has a part of the keys, possibly concurrently. ok is false, and fn is not
// called, if client wraps a Cluster or Ring client without giving access to its shards.
func ForEachServer(ctx context.Context, client redis.UniversalClient, fn func(context.Context, redis.Cmdable) error) (ok bool, err error) {
	each := func(ctx context.Context, server *redis.Client) error { return fn(ctx, server) }
	switch c := client.(type) {
	case Cluster:
		return true, c.ForEachMaster(ctx, each)
	case ring:
		return true, c.ForEachShard(ctx, each)
	}
	if hidesShards(client) {
		return false, nil
	}
	return true, fn(ctx, client)
}

// AvoidsDeadlines reports whether client has a ReadTimeout of -2, with which applications use connections that have no deadlines, such
// as those of an SSH tunnel. go-redis nevertheless sets a deadline for blocking commands and for subscriptions, which then fail.
func AvoidsDeadlines(client redis.UniversalClient) bool {
	switch c := client.(type) {
	case interface{ Options() *redis.Options }:
		return c.Options().ReadTimeout < 0 // NewClient has turned -2 into -1, and -1 into 0
	case interface{ Options() *redis.ClusterOptions }:
		return c.Options().ReadTimeout == -2
	case interface{ Options() *redis.RingOptions }:
		return c.Options().ReadTimeout == -2
	}
	return false
}
