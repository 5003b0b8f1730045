package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	_ "modernc.org/sqlite" // the driver

	"github.com/quorumlock/quorumlock/redlock/fence"
)

// accounts are in a table in which each row keeps the newest token that it has seen. Each account has a lock of its own, so
// each row is checked with the token of that lock.
type accounts struct {
	db    *sql.DB
	guard *fence.Column
}

// An account is the name of one, with the token of its lock.
type account struct {
	name  string
	token uint64
}

// schema also adds two accounts to try.
const schema = `
CREATE TABLE IF NOT EXISTS accounts (
	name  TEXT    PRIMARY KEY,
	cents INTEGER NOT NULL,
	fence INTEGER NOT NULL DEFAULT 0
);
INSERT INTO accounts (name, cents) VALUES ('ada', 10000), ('bob', 10000) ON CONFLICT DO NOTHING`

func openAccounts(ctx context.Context, path string) (*accounts, error) {
	guard, err := fence.NewColumn(fence.SQLite, "accounts", "name", "fence")
	if err != nil {
		return nil, err
	}
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(4000)&_txlock=immediate")
	if err != nil {
		return nil, err
	}
	if _, err := db.ExecContext(ctx, schema); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &accounts{db: db, guard: guard}, nil
}

var errTooPoor = errors.New("there is not enough money in the account")

// move moves money between two accounts in one transaction, so that a program that dies has moved all of it or nothing. The
// tokens are shown before the balances are read: if somebody else has had one of the locks since, nothing is written.
func (a *accounts) move(ctx context.Context, cents int64, from, to account) error {
	tx, err := a.db.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("beginning a transaction: %w", err)
	}
	defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
	for _, account := range []account{from, to} {
		if err := a.guard.Register(ctx, tx, account.name, account.token); err != nil {
			return err
		}
	}
	if balance, err := a.balance(ctx, tx, from.name); err != nil {
		return err
	} else if balance < cents {
		return fmt.Errorf("%s: %w", from.name, errTooPoor)
	}
	if err := a.add(ctx, tx, from, -cents); err != nil {
		return err
	}
	if err := a.add(ctx, tx, to, cents); err != nil {
		return err
	}
	return tx.Commit()
}

// add adds to the balance of an account. From an account to itself, a transfer reads what it has written.
func (a *accounts) add(ctx context.Context, tx *sql.Tx, to account, cents int64) error {
	balance, err := a.balance(ctx, tx, to.name)
	if err != nil {
		return err
	}
	return a.guard.Update(ctx, tx, to.name, to.token, fence.Values{"cents": balance + cents})
}

// balance reads a balance, from the database or within a transaction.
func (*accounts) balance(ctx context.Context, from fence.Session, name string) (cents int64, err error) {
	err = from.QueryRowContext(ctx, "SELECT cents FROM accounts WHERE name = ?", name).Scan(&cents)
	return cents, err
}
