package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// A Table guards any resource, with a table of its own that has one row per resource, with its name and newest token.
// [Table.DDL] returns the statement that creates it. Use it for data in many rows, or in tables that you cannot add a
// column to. Otherwise a [Column] is cheaper.
//
// Methods may be called from several goroutines. You have to close the database yourself.
//
//   - For a read-modify-write in one transaction, use [Table.InTx].
//   - If the read and the write are in two transactions, call RegisterIn in the one that reads, and use InTx for the
//     write. The registration takes effect when the first transaction is committed. If that fails, do not write.
//
// RegisterIn has to come first in its transaction. It locks the row until the transaction ends, so everything that is
// read after it is up to date, while earlier reads may be outdated. If a transaction presents tokens for several
// resources, do so in the same order everywhere, or there may be deadlocks.
//
// Use the isolation level read committed or a higher one. With higher ones a database may abort one of two transactions
// on the same resource. So may MySQL if two of them add the row of a resource, unless Register has added it before. You
// get that error: run the transaction again, with the same token.
//
// Transactions on different resources do not wait for each other, with two exceptions. SQLite has one writer at a time, so set a
// busy_timeout; some drivers wait that long even if ctx ends. In SQL Server, adding a resource's row blocks the addition of its
// neighbors until the transaction ends, so call Register before the first transaction.
//
// SQL Server ignores spaces at the end of names when it compares them, so resources that differ only in these share their newest
// token.
//
// The tests of this project run on PostgreSQL, MariaDB and SQLite. Nobody has run the statements for Oracle and SQL Server
// yet: run fencetest.Conformance on yours first.
type Table struct {
	db         *sql.DB
	dialect    Dialect
	name       string
	tokens     *tokenColumn
	insert     string
	insertArgs int
	forget     string
}

// NewTable returns a guard that uses the table with that name, which may begin with a schema. It does no I/O, so it
// does not create the table. Its error names all invalid arguments.
func NewTable(db *sql.DB, dialect Dialect, name string) (*Table, error) {
	name, err := dialect.tableName(name)
	faults := []error{dialect.validate(), err}
	if db == nil {
		faults = append(faults, errors.New("the database is nil"))
	}
	if err := argumentError("NewTable", faults...); err != nil {
		return nil, err
	}
	insert, insertArgs := dialect.insert(name)
	return &Table{
		db: db, dialect: dialect, name: name,
		tokens:     newTokenColumn(dialect, name, dialect.resourceColumn(), "token"),
		insert:     insert,
		insertArgs: insertArgs,
		forget:     "DELETE FROM " + name + " WHERE " + dialect.resourceColumn() + " = " + dialect.Placeholder(1),
	}, nil
}

// DDL returns the statement that creates the table. Several machines may run it at once, and again later, but on Oracle
// and SQL Server it fails if the table exists.
func (t *Table) DDL() string { return t.dialect.create(t.name) }

// Register implements [Guard], and takes effect at once. Use it for reads outside of a transaction or of the database.
func (t *Table) Register(ctx context.Context, resource string, token uint64) error {
	return t.RegisterIn(ctx, t.db, resource, token)
}

// RegisterIn presents a token in your transaction, before its reads and writes. After an error, roll back. A
// [*StaleError] also means that you have lost the lock: stop.
func (t *Table) RegisterIn(ctx context.Context, s Session, resource string, token uint64) error {
	if err := validate(ctx, resource, token); err != nil {
		return err
	}
	c := cell{tokenColumn: t.tokens, resource: resource, key: resource}
	// In MySQL, searching for a missing row locks the gap between its neighbors until the transaction ends. That would block the
	// first use of other resources, and deadlock with it. An INSERT locks only its own row.
	if t.dialect.database() == MySQL {
		if err := t.add(ctx, s, c); err != nil {
			return err
		}
	}
	const tries = 4 // others may add or change the row at the same time
	for range tries {
		got, err := c.present(ctx, s, token)
		if err != nil || got == raised {
			return err
		}
		if got == missing {
			if err := t.add(ctx, s, c); err != nil {
				return err
			}
		}
	}
	return c.fail("storing the token",
		fmt.Errorf("the row was changed concurrently %d times: retry the transaction; if that does not help, %s", tries, tooSmall))
}

// add inserts the row of a resource, unless it exists by now. It does not register a token.
func (t *Table) add(ctx context.Context, s Session, c cell) error {
	args := make([]any, t.insertArgs)
	for i := range args {
		args[i] = c.key
	}
	if _, err := s.ExecContext(ctx, t.insert, args...); err != nil && !t.dialect.exists(err) {
		return c.fail("adding the row", err)
	}
	return nil
}

// InTx begins a transaction, presents the token, and calls do in the same transaction. It commits if do returns nil.
// Otherwise it rolls back, including the registration of the token. No newer token is admitted until the transaction
// ends.
//
// ctx limits the wait for other transactions on the same resource, and is passed to do.
func (t *Table) InTx(
	ctx context.Context, resource string, token uint64, do func(ctx context.Context, tx *sql.Tx) error,
) error {
	if err := validate(ctx, resource, token); err != nil {
		return err
	}
	// Package sql rolls a transaction back when its context ends. Here the end of ctx may only end the wait for the row: a
	// rollback while do still runs would unlock the row.
	txCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	detach := context.AfterFunc(ctx, cancel)
	defer detach() // also after an error, or ctx would keep it
	tx, err := t.db.BeginTx(txCtx, nil)
	if err != nil {
		return errors.Join(fmt.Errorf("fence: %q: beginning a transaction: %w", resource, err), endOf(ctx))
	}
	defer tx.Rollback() //nolint:errcheck // after a commit there is nothing to roll back
	if err := t.RegisterIn(ctx, tx, resource, token); err != nil {
		return err
	}
	if !detach() {
		return endOf(ctx)
	}
	if err := do(ctx, tx); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("fence: %q: committing: %w", resource, err)
	}
	return nil
}

// Write implements [WriteGuard], for writes outside of the database. It registers the token permanently, and then locks
// the row of the resource while write runs. If the connection to the database breaks in the meantime, the row is
// unlocked, and Write returns an error afterwards. For writes to the same database use [Table.InTx]: on another
// connection they might wait for this transaction forever.
func (t *Table) Write(ctx context.Context, resource string, token uint64, write func(ctx context.Context) error) error {
	if err := t.Register(ctx, resource, token); err != nil {
		return err
	}
	return t.InTx(ctx, resource, token, func(ctx context.Context, _ *sql.Tx) error { return write(ctx) })
}

// Forget removes the row of a resource, so that the next token is admitted, whatever it is. Call it when the resource
// is gone for good, and no old holder of its lock can still access it. Until then the table keeps one row per resource.
func (t *Table) Forget(ctx context.Context, resource string) error {
	if _, err := t.db.ExecContext(ctx, t.forget, resource); err != nil {
		return fmt.Errorf("fence: %q: deleting the stored token: %w", resource, err)
	}
	return nil
}
