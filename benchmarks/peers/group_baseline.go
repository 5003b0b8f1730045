package peers

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// SetAndWait returns the baseline for a replicated group: an acquire is SET NX and WAIT in one pipeline, and a release is one
// script that is not confirmed. Every concurrent operation has its own connection, so none waits behind another one's WAIT.
// It does nothing about failovers, so it must not be used as a lock.
func SetAndWait() lock.Subject {
	return setAndWait{described{
		"baseline SET NX WAIT", "not a lock: SET NX and WAIT in one pipeline, and a script that releases; " + pooledClient.about,
	}}
}

type setAndWait struct{ described }

// Fits reports false, because independent servers have no replica to wait for.
func (setAndWait) Fits(int) bool { return false }

func (setAndWait) Open(context.Context, measure.Site) (lock.Client, error) {
	return nil, errors.New("baseline: WAIT needs a replicated group")
}

func (setAndWait) OpenGroup(_ context.Context, site measure.Site) (lock.Client, error) {
	return waitClient{redis.NewClient(&redis.Options{Addr: site.Addrs[0], PoolSize: pooledClient.poolSize}), site.TTL}, nil
}

type waitClient struct {
	*redis.Client
	ttl time.Duration
}

var errNotReplicated = errors.New("baseline: the replica did not confirm the write")

// Acquire tries once.
func (c waitClient) Acquire(ctx context.Context, name string) (lock.Hold, error) {
	h := waitHold{c, name, rand.Text()}
	if err := h.set(ctx, "nx"); err != nil {
		return nil, err
	}
	return h, nil
}

type waitHold struct {
	client     waitClient
	key, value string
}

// set writes the key under a condition of SET, and waits until the replica has it.
func (h waitHold) set(ctx context.Context, condition string) error {
	pipe := h.client.Pipeline()
	pipe.Do(ctx, "set", h.key, h.value, condition, "px", h.client.ttl.Milliseconds())
	replicas := pipe.Do(ctx, "wait", 1, h.client.ttl.Milliseconds())
	if _, err := pipe.Exec(ctx); err != nil { // redis.Nil if the condition does not hold
		return err
	}
	if replicas.Val() != int64(1) {
		return errNotReplicated
	}
	return nil
}

// Extend does not check the holder. It is not measured.
func (h waitHold) Extend(ctx context.Context) error { return h.set(ctx, "xx") }

var deleteIfHeld = redis.NewScript(`if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end`)

func (h waitHold) Release(ctx context.Context) error {
	return deleteIfHeld.Run(ctx, h.client.Client, []string{h.key}, h.value).Err()
}
