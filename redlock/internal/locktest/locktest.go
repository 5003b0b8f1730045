// Package locktest has the helpers that the tests of package redlock share with package servertest.
package locktest

import (
	"context"
	"errors"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// TryAcquire calls Locker.TryAcquire, and fails the test on an error.
func TryAcquire(t *testing.T, l *redlock.Locker, name string, opts ...redlock.AcquireOption) *redlock.Lease {
	t.Helper()
	lease, err := l.TryAcquire(t.Context(), name, opts...)
	if err != nil {
		t.Fatalf("TryAcquire(%q): %v", name, err)
	}
	return lease
}

// Acquire calls Locker.Acquire, and fails the test on an error.
func Acquire(t *testing.T, l *redlock.Locker, name string, opts ...redlock.AcquireOption) *redlock.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context(), name, opts...)
	testkit.Must(t, err)
	return lease
}

// TryAcquireAll calls Locker.TryAcquireAll, and fails the test on an error.
func TryAcquireAll(t *testing.T, l *redlock.Locker, names []string, opts ...redlock.AcquireOption) *redlock.Leases {
	t.Helper()
	leases, err := l.TryAcquireAll(t.Context(), names, opts...)
	if err != nil {
		t.Fatalf("TryAcquireAll(%q): %v", names, err)
	}
	return leases
}

// Detach calls Lease.Detach, and fails the test on an error.
func Detach(t *testing.T, lease *redlock.Lease) (ticket string) {
	t.Helper()
	ticket, err := lease.Detach()
	if err != nil {
		t.Fatalf("Detach: %v", err)
	}
	return ticket
}

// Release releases a *redlock.Lease or a *redlock.Leases, and fails the test on an error.
func Release(t *testing.T, lease interface{ Release(context.Context) error }) {
	t.Helper()
	if err := lease.Release(t.Context()); err != nil {
		t.Fatalf("Release: %v", err)
	}
}

// ReleaseOrTimeOut releases a lease and tolerates ErrNoQuorum, because on a busy machine the nodes may not confirm in time.
func ReleaseOrTimeOut(t *testing.T, lease *redlock.Lease) {
	t.Helper()
	if err := lease.Release(context.Background()); err != nil && !errors.Is(err, redlock.ErrNoQuorum) {
		t.Errorf("Release: %v", err)
	}
}

// WantIs reports an error unless err matches want.
func WantIs(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: error %v, want one that is %v", what, err, want)
	}
}
