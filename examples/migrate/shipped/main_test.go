package main

import (
	"errors"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestProveRecipe_LocksOnNewServerWithoutBootstrap(t *testing.T) {
	quorumtest.WatchStalls(t).Run(t, 5, func(trial *quorumtest.Trial) {
		if err := run(t.Context(), quorumtest.RedisServer(t).Addr(), 0); err != nil {
			trial.Miss(lockTTL/4, "run: %v", err)
		}
	})
}

func TestRecipe_LocksOnMiniredis(t *testing.T) {
	server := miniredis.RunT(t)
	for key, client := range map[string]redis.UniversalClient{
		"job":         redis.NewClient(&redis.Options{Addr: server.Addr()}),
		"{locks}:job": redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{server.Addr()}}),
	} {
		t.Cleanup(func() { _ = client.Close() })
		locker, err := newLocker(t.Context(), client, 0, redlock.WithGuard(redlock.GuardOff))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = locker.Close() })
		testkit.EventuallySucceeds(t, "a second caller finds the lock held", func() error {
			server.FastForward(time.Minute) // expires what an earlier attempt has left
			if _, err := lock(t.Context(), locker, "job"); err != nil {
				return err
			}
			if _, err := tryLock(t.Context(), locker, "job"); !errors.Is(err, redlock.ErrHeld) || !server.Exists(key) {
				return errors.Join(errors.New("want ErrHeld, and the key "+key), err)
			}
			return nil
		})
	}
}
