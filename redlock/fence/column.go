package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A Column guards the rows of a table of yours. A column of each row keeps the newest token that the row has admitted.
// Declare it BIGINT NOT NULL DEFAULT 0 (INTEGER in SQLite, NUMBER(16) in Oracle). The check needs no extra statement:
// it is a condition of the UPDATE that you run anyway. Only the first few calls read their token back, and return an
// error if the column cannot hold it.
//
// For a read-modify-write, call [Column.Register] before the read, and [Column.Update] for the write: in one
// transaction, with Register first, or in two. With two, register either without a transaction or in the one that
// reads. The registration takes effect when it is committed, so write only after that.
//
// Your own statements can do the same, with [Column.Assign] and [Column.Admits] in the statement, and [Column.Judge]
// after it:
//
//	UPDATE accounts SET balance = $1, fence = $2 WHERE id = $3 AND fence <= $4
//
// Methods may be called from several goroutines. By default MySQL counts only rows that change: set
// clientFoundRows=true for the connection, or an Update that changes nothing returns an error.
type Column struct {
	dialect Dialect
	// table, key and column are the names as they go into SQL.
	table, key, column string
	tokens             *tokenColumn
}

// NewColumn returns a guard for the rows of a table. key is the column that identifies a row, its primary key or
// another unique one, and column keeps the row's newest token. NewColumn does no I/O. Its error names all invalid
// arguments.
func NewColumn(dialect Dialect, table, key, column string) (*Column, error) {
	table, tableErr := dialect.tableName(table)
	key, keyErr := dialect.columnName("key", key)
	column, columnErr := dialect.columnName("token", column)
	if err := argumentError("NewColumn", dialect.validate(), tableErr, keyErr, columnErr); err != nil {
		return nil, err
	}
	return &Column{dialect: dialect, table: table, key: key, column: column, tokens: newTokenColumn(dialect, table, key, column)}, nil
}

// Values are the columns that an UPDATE sets, with their new values.
type Values map[string]any

// Register presents a token for the row with that key. Call it before you read the row. The error wraps sql.ErrNoRows
// if there is no such row. In that case, MySQL at repeatable read blocks the insertion of neighboring keys until the transaction
// ends. So insert a new row before you register a token for it.
func (c *Column) Register(ctx context.Context, s Session, key any, token uint64) error {
	if err := errors.Join(validateContext(ctx), validateToken(token)); err != nil {
		return err
	}
	// A plain SELECT could find out without a gap lock that the row is missing. But in MySQL it would also fix the transaction's
	// snapshot before the row is locked, and the caller could then read data that the previous holder has changed since.
	at := c.cell(key)
	got, err := at.present(ctx, s, token)
	switch {
	case err != nil:
		return err
	case got != raised:
		return at.notUpdated(got)
	}
	return nil
}

// Update sets columns of the row with that key, and its token, if the token is admitted. One statement checks and writes, so
// no other holder can write in between. The error wraps sql.ErrNoRows if there is no such row.
func (c *Column) Update(ctx context.Context, s Session, key any, token uint64, values Values) error {
	if err := errors.Join(validateContext(ctx), validateToken(token)); err != nil {
		return err
	}
	statement, args, err := c.update(key, token, values)
	if err != nil {
		return err
	}
	registered := token > c.tokens.capacity.Load() // write no values until the column has shown that it holds the token
	if registered {
		if err := c.Register(ctx, s, key, token); err != nil {
			return err
		}
	}
	result, err := s.ExecContext(ctx, statement, args...)
	if err != nil {
		return c.cell(key).fail("updating", err)
	}
	if rows, err := result.RowsAffected(); err == nil && rows == 0 && registered && c.dialect.database() == MySQL {
		return c.Register(ctx, s, key, token) // the row may be unchanged only because Register has stored the token already
	}
	return c.Judge(ctx, s, key, token, result)
}

func (c *Column) update(key any, token uint64, values Values) (statement string, args []any, err error) {
	var (
		sets   []string
		faults []error
	)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		column, err := c.dialect.columnName("updated", name)
		faults = append(faults, err)
		if strings.EqualFold(column, c.column) {
			faults = append(faults, fmt.Errorf("column %q stores the fencing token, and cannot be set as a value", name))
		}
		args = append(args, values[name])
		sets = append(sets, column+" = "+c.dialect.Placeholder(len(args)))
	}
	if len(values) == 0 {
		faults = append(faults, errors.New("no values to set: use Register to present a token alone"))
	}
	n := len(args)
	statement = "UPDATE " + c.table + " SET " + strings.Join(append(sets, c.Assign(n+1)), ", ") +
		" WHERE " + c.key + " = " + c.dialect.Placeholder(n+2) + " AND " + c.Admits(n+3)
	return statement, append(args, int64(token), key, int64(token)), argumentError("Update", faults...)
}

// Assign returns the assignment that stores the token, for SET, such as "fence = $2". The token is the n-th argument of
// the statement.
func (c *Column) Assign(n int) string { return c.column + " = " + c.dialect.Placeholder(n) }

// Admits returns the condition that rejects old tokens, for WHERE, such as "fence <= $4". The token is the n-th
// argument of the statement.
func (c *Column) Admits(n int) string { return c.column + " <= " + c.dialect.Placeholder(n) }

// Judge interprets the result of a guarded UPDATE of one row. It returns nil if the row was written, a [*StaleError] if
// the row has a newer token, and an error that wraps sql.ErrNoRows if there is no such row. Call it in the same
// transaction as the UPDATE.
func (c *Column) Judge(ctx context.Context, s Session, key any, token uint64, result sql.Result) error {
	at := c.cell(key)
	rows, err := result.RowsAffected()
	if err != nil {
		return at.fail("counting the rows written", err)
	}
	if rows > 0 {
		return at.verify(ctx, s, token)
	}
	newest, found, err := at.newest(ctx, s)
	switch {
	case err != nil:
		return err
	case !found:
		return at.notUpdated(missing)
	}
	if err := Check(at.resource, token, newest); err != nil {
		return err
	}
	return at.notUpdated(changed)
}

// On returns the column as a [Guard]. Its resources are the keys of the rows, as text. If s is not a transaction, each
// registration takes effect at once.
func (c *Column) On(s Session) Guard { return columnGuard{c, s} }

type columnGuard struct {
	column  *Column
	session Session
}

func (g columnGuard) Register(ctx context.Context, resource string, token uint64) error {
	if err := validate(ctx, resource, token); err != nil {
		return err
	}
	return g.column.Register(ctx, g.session, resource, token)
}

func (c *Column) cell(key any) cell {
	return cell{tokenColumn: c.tokens, resource: fmt.Sprint(key), key: key}
}

// notUpdated returns the error of an UPDATE that matched no row, although the row has no newer token.
func (c cell) notUpdated(got outcome) error {
	if got == missing {
		return c.fail("finding the row", sql.ErrNoRows)
	}
	return c.fail("updating", errors.New("no row was updated, although the token is valid: the row was added or "+
		"changed concurrently, so retry; with MySQL, set clientFoundRows=true, so that unchanged rows count, too, and "+tooSmall))
}
