// Fencing shows a database that rejects the late write of a process whose lock has expired.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	_ "modernc.org/sqlite" // or the driver for PostgreSQL or MySQL

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

func main() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	check(err)
	defer locker.Close()

	db, err := sql.Open("sqlite", "file:bank?mode=memory&cache=shared")
	check(err)
	defer db.Close()
	_, err = db.ExecContext(ctx, "CREATE TABLE accounts (id INTEGER, balance INTEGER); INSERT INTO accounts VALUES (42, 100)")
	check(err)

	// The table "fence" stores the newest token of each resource.
	tokens, err := fence.NewTable(db, fence.SQLite, "fence")
	check(err)
	_, err = db.ExecContext(ctx, tokens.DDL())
	check(err)

	// Worker A takes the lock and stalls. A lease without renewal simulates that: it expires after its TTL.
	a, err := locker.Acquire(ctx, "account:42", redlock.WithTTL(time.Second), redlock.WithoutRenewal())
	check(err)
	fmt.Println("A holds the lock with token", a.Token())

	// Worker B gets the lock once A's lease has expired.
	check(locker.Do(ctx, "account:42", func(ctx context.Context, b *redlock.Lease) error {
		fmt.Println("B holds the lock with token", b.Token())
		return deposit(ctx, tokens, b.Token(), 5)
	}))

	// A resumes, and writes before it notices that it has lost the lock.
	if err := deposit(ctx, tokens, a.Token(), 10); errors.Is(err, fence.ErrStale) {
		fmt.Println("A's deposit was rejected")
	} else {
		check(err)
	}
}

// deposit checks the token, reads and writes in one transaction.
func deposit(ctx context.Context, tokens *fence.Table, token uint64, amount int) error {
	return tokens.InTx(ctx, "account:42", token, func(ctx context.Context, tx *sql.Tx) error {
		var balance int
		if err := tx.QueryRowContext(ctx, "SELECT balance FROM accounts WHERE id = 42").Scan(&balance); err != nil {
			return err
		}
		fmt.Println("balance:", balance, "->", balance+amount)
		_, err := tx.ExecContext(ctx, "UPDATE accounts SET balance = $1 WHERE id = 42", balance+amount)
		return err
	})
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
