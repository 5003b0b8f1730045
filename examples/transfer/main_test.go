package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// TestMain fails the tests if they leave a goroutine or a process behind.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

func balances(t *testing.T, a *accounts) (ada, bob int64) {
	t.Helper()
	for name, into := range map[string]*int64{"ada": &ada, "bob": &bob} {
		cents, err := a.balance(t.Context(), a.db, name)
		testkit.Must(t, err)
		*into = cents
	}
	return ada, bob
}

func open(t *testing.T, path string) *accounts {
	t.Helper()
	a, err := openAccounts(t.Context(), path)
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := a.db.Close(); err != nil {
			t.Error(err)
		}
	})
	return a
}

// Transfers in both directions at once neither block each other nor lose money.
func TestTransfer_OppositeDirectionsNeitherDeadlockNorLoseMoney(t *testing.T) {
	var nodes []string
	for _, server := range quorumtest.LockNodes(t, 3) {
		nodes = append(nodes, server.Addr())
	}
	path := filepath.Join(t.TempDir(), "accounts.db")
	if err := run(t.Context(), nodes, path); err != nil {
		t.Fatal(err)
	}
	a := open(t, path)
	if ada, bob := balances(t, a); ada != 70_00 || bob != 130_00 {
		t.Fatalf("after the program, ada has %d and bob has %d, want 7000 and 13000", ada, bob)
	}
	locker, err := redlock.Open(t.Context(), nodes)
	testkit.Must(t, err)
	defer locker.Close()
	var all sync.WaitGroup
	for _, way := range [][2]string{{"ada", "bob"}, {"bob", "ada"}, {"ada", "ada"}} {
		all.Go(func() {
			for range 10 {
				if err := transfer(t.Context(), locker, a, way[0], way[1], 1_00); err != nil {
					t.Errorf("from %s to %s: %v", way[0], way[1], err)
				}
			}
		})
	}
	all.Wait()
	if ada, bob := balances(t, a); ada != 70_00 || bob != 130_00 {
		t.Errorf("after equal transfers in both directions, ada has %d and bob has %d, want 7000 and 13000", ada, bob)
	}
	if err := transfer(t.Context(), locker, a, "ada", "bob", 1000_00); !errors.Is(err, errTooPoor) {
		t.Errorf("transfer of more than the balance = %v, want errTooPoor", err)
	}
}

// A holder that was paused until its locks expired moves no money, even if a newer holder has used only one of the accounts.
func TestMove_RejectsStaleTokenOnEitherAccount(t *testing.T) {
	a := open(t, filepath.Join(t.TempDir(), "accounts.db"))
	const old, newer = 33, 34
	if err := a.move(context.Background(), 1_00, account{"bob", newer}, account{"bob", newer}); err != nil {
		t.Fatal(err)
	}
	if err := a.move(context.Background(), 5_00, account{"ada", old}, account{"bob", old}); !errors.Is(err, fence.ErrStale) {
		t.Errorf("the old holder's transfer: %v, want ErrStale", err)
	}
	if ada, bob := balances(t, a); ada != 100_00 || bob != 100_00 {
		t.Errorf("ada has %d and bob has %d, want both unchanged at 10000", ada, bob)
	}
}
