// Pausedholder shows the case that no lock can prevent: the holder of a lock is paused for longer than its lease,
// another process takes the lock, and the first one wakes up and writes. It runs the case three times on a database:
// without a guard, with a guard on writes, and with a guard on reads and writes.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	_ "modernc.org/sqlite" // the driver

	"github.com/quorumlock/quorumlock/redlock/fence"
)

func main() {
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxOpenConns(1) // each connection to :memory: has a database of its own
	if err := errors.Join(runCases(context.Background(), os.Stdout, db), db.Close()); err != nil {
		log.Fatal(err)
	}
}

// A bank has accounts. Each account stores the newest fencing token that it has seen.
type bank struct {
	db    *sql.DB
	guard *fence.Column
}

// An access reads and writes a balance with the token of a lease.
type access struct {
	title string
	read  func(ctx context.Context, token uint64) (int, error)
	write func(ctx context.Context, token uint64, balance int) error
}

func (b bank) plainRead(ctx context.Context, _ uint64) (balance int, err error) {
	err = b.db.QueryRowContext(ctx, "SELECT balance FROM accounts WHERE id = 42").Scan(&balance)
	return balance, err
}

func (b bank) plainWrite(ctx context.Context, _ uint64, balance int) error {
	_, err := b.db.ExecContext(ctx, "UPDATE accounts SET balance = ? WHERE id = 42", balance)
	return err
}

// guardedRead registers the token before it reads. From then on, an older holder cannot write, so the balance that was
// read stays valid.
func (b bank) guardedRead(ctx context.Context, token uint64) (int, error) {
	if err := b.guard.Register(ctx, b.db, 42, token); err != nil {
		return 0, err
	}
	return b.plainRead(ctx, token)
}

func (b bank) guardedWrite(ctx context.Context, token uint64, balance int) error {
	return b.guard.Update(ctx, b.db, 42, token, fence.Values{"balance": balance})
}

// runCases runs the case once for each access and writes the results to w. Two holders add 10 and 5 to a balance of
// 100.
func runCases(ctx context.Context, w io.Writer, db *sql.DB) error {
	guard, err := fence.NewColumn(fence.SQLite, "accounts", "id", "fence")
	if err != nil {
		return err
	}
	b := bank{db, guard}
	for _, a := range []access{
		{"no guard", b.plainRead, b.plainWrite},
		{"guarded writes", b.plainRead, b.guardedWrite},
		{"guarded reads and writes", b.guardedRead, b.guardedWrite},
	} {
		_, err := db.ExecContext(ctx, `DROP TABLE IF EXISTS accounts;
			CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL, fence INTEGER NOT NULL DEFAULT 0);
			INSERT INTO accounts (id, balance) VALUES (42, 100)`)
		if err != nil {
			return err
		}
		outcome, err := overlap(ctx, a)
		if err != nil {
			return err
		}
		balance, err := b.plainRead(ctx, 0)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(w, "%s:\n  %s\n  the balance is %d\n", a.title, outcome, balance); err != nil {
			return err
		}
	}
	return nil
}

// overlap runs the steps in order, and tells what became of the writes. The tokens are those of the two leases, as
// returned by Lease.Token.
func overlap(ctx context.Context, a access) (string, error) {
	const paused, next = 33, 34

	seenByPaused, err := a.read(ctx, paused)
	if err != nil {
		return "", err
	}
	// The first holder is paused. Its lease ends, and the next holder acquires the lock.
	seenByNext, err := a.read(ctx, next)
	if err != nil {
		return "", err
	}
	// The first holder wakes up.
	late := "taken"
	if err := a.write(ctx, paused, seenByPaused+10); errors.Is(err, fence.ErrStale) {
		late = "refused" // a rejected holder stops, and has to start again under a new lease
	} else if err != nil {
		return "", err
	}
	if err := a.write(ctx, next, seenByNext+5); err != nil {
		return "", err
	}
	return fmt.Sprintf("the paused holder's +10: %s, the next one's +5: taken", late), nil
}
