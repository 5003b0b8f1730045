package suites

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/hashicorp/vault/sdk/physical"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// vault is the suite that every HashiCorp Vault storage backend must pass to be used for electing the active server.
var vault = suite{
	name: "HashiCorp Vault, high availability",
	prepare: func(t *testing.T) (string, []foreignTest) {
		return adapterTests(t, "github.com/hashicorp/vault/sdk", "TestVault_PassesHABackendSuite", "VAULT_SITE", vaultSetups)
	},
}

// A vaultSetup gives the number of Redis servers, how many of them are paused, and whether both backends share a Locker.
type vaultSetup struct {
	servers, hanging int
	oneLocker        bool
}

var vaultSetups = map[string]vaultSetup{
	"two processes":                   {servers: 3},
	"one process":                     {servers: 3, oneLocker: true},
	"one of three servers hangs":      {servers: 3, hanging: 1},
	"two of five servers hang":        {servers: 5, hanging: 2},
	"one process, one of three hangs": {servers: 3, hanging: 1, oneLocker: true},
	"one server":                      {servers: 1},
}

// TestProveSuites runs this test in a child process, once for each setup. VAULT_SITE names the setup.
func TestVault_PassesHABackendSuite(t *testing.T) {
	setup, asked := vaultSetups[os.Getenv("VAULT_SITE")]
	if !asked {
		t.Skip("TestProveSuites runs this")
	}
	servers := quorumtest.LockNodes(t, setup.servers)
	var addrs []string
	for _, s := range servers {
		addrs = append(addrs, s.Addr())
	}
	open := func() haBackend {
		locker, err := redlock.Open(t.Context(), addrs)
		testkit.Must(t, err)
		t.Cleanup(func() { _ = locker.Close() })
		return haBackend{locker}
	}
	first := open()
	second := first
	if !setup.oneLocker {
		second = open()
	}
	for _, s := range servers[:setup.hanging] {
		if err := s.Pause(); err != nil {
			t.Fatal(err)
		}
	}
	for range 10 {
		physical.ExerciseHABackend(t, first, second)
	}
}

// An haBackend implements Vault's physical.HABackend, whose locks elect the active Vault server.
type haBackend struct{ locker *redlock.Locker }

func (haBackend) HAEnabled() bool { return true }

func (a haBackend) LockWith(name, server string) (physical.Lock, error) {
	return &vaultLock{locker: a.locker, name: name, server: server}, nil
}

type vaultLock struct {
	locker       *redlock.Locker
	name, server string
	lease        *redlock.Lease
}

// Lock waits for the lock, and returns a channel that is closed when the lock is lost. If stop is closed first, it returns
// nil and no error.
func (l *vaultLock) Lock(stop <-chan struct{}) (<-chan struct{}, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	lease, err := l.locker.Acquire(ctx, l.name, redlock.WithHolder(l.server))
	if errors.Is(err, context.Canceled) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	l.lease = lease
	return lease.Context().Done(), nil
}

func (l *vaultLock) Unlock() error { return l.lease.Release(context.Background()) }

func (l *vaultLock) Value() (held bool, server string, err error) {
	status, err := l.locker.Status(context.Background(), l.name)
	return status.Held, status.Holder, err
}
