package miniredis_test

import (
	"context"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/quorumlock/quorumlock/redlock"
)

func TestLockOnMiniredis(t *testing.T) {
	server := miniredis.RunT(t)
	locker, err := redlock.Open(t.Context(), []string{server.Addr()}, redlock.WithGuard(redlock.GuardOff))
	if err != nil {
		t.Fatal(err)
	}
	defer locker.Close()

	err = locker.Do(t.Context(), "invoice:42", func(context.Context, *redlock.Lease) error {
		if !server.Exists("invoice:42") {
			t.Error("the lock is held, but its key is missing")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
