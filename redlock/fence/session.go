package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"sync/atomic"
)

// A Session runs SQL statements. It is a *sql.Tx, whose statements take effect when it is committed, or a *sql.DB or
// *sql.Conn, whose statements take effect at once.
type Session interface {
	ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, statement string, args ...any) *sql.Row
}

// A tokenColumn is the column of a table that has the newest token of each row.
type tokenColumn struct {
	dialect Dialect
	raise   string // an UPDATE with the arguments token, key, token
	read    string // a SELECT of the newest token, with the argument key
	// capacity is the greatest token that the column is known to hold exactly.
	capacity atomic.Uint64
}

// newTokenColumn returns a tokenColumn. The names are in the form in which they go into SQL.
func newTokenColumn(d Dialect, table, key, column string) *tokenColumn {
	c := &tokenColumn{
		dialect: d,
		raise: "UPDATE " + table + " SET " + column + " = " + d.Placeholder(1) + " WHERE " + key + " = " + d.Placeholder(2) +
			" AND " + column + " <= " + d.Placeholder(3),
		read: "SELECT " + column + " FROM " + table + " WHERE " + key + " = " + d.Placeholder(1) + d.locking(),
	}
	c.capacity.Store(math.MaxInt8) // the smallest integer type of any database
	return c
}

// A cell is the place in a database that has the newest token of one resource.
type cell struct {
	*tokenColumn
	resource string
	key      any
}

// An outcome is the result of an UPDATE that presents a token.
type outcome int

const (
	raised  outcome = iota + 1 // the row has the token now
	missing                    // there is no such row
	changed                    // the row has changed since the UPDATE: try again
)

// present stores the token in the cell. It returns a *StaleError if the cell has a newer one.
func (c cell) present(ctx context.Context, s Session, token uint64) (outcome, error) {
	result, err := s.ExecContext(ctx, c.raise, int64(token), c.key, int64(token))
	if err != nil {
		return 0, c.fail("storing the token", err)
	}
	rows, err := result.RowsAffected()
	if err != nil {
		return 0, c.fail("counting the rows with the token", err)
	}
	if rows > 0 {
		return raised, c.verify(ctx, s, token)
	}
	newest, found, err := c.newest(ctx, s)
	switch {
	case err != nil:
		return 0, err
	case !found:
		return missing, nil
	case newest == token && c.dialect.database() == MySQL:
		return raised, nil // MySQL does not count a row whose values stay the same
	}
	return changed, Check(c.resource, token, newest)
}

// tooSmall is the advice for a column that has not stored a token as it is.
const tooSmall = "declare the token's column as a 64-bit integer"

// verify reads back a token that was just stored, unless the column is known to hold it. Without strict mode, MySQL silently clips a
// number that is too large, and would then admit every token.
func (c cell) verify(ctx context.Context, s Session, token uint64) error {
	if token <= c.capacity.Load() {
		return nil
	}
	stored, found, err := c.newest(ctx, s)
	switch {
	case err != nil || !found:
		return err
	case stored < token:
		return c.fail("storing the token", fmt.Errorf("the column holds %d instead of %d: %s", stored, token, tooSmall))
	case stored == token && token%2 == 1: // a floating-point type may hold an even number, but not its neighbors
		// The limit of a type is a power of two or of ten. If a concurrent call stores a smaller capacity, that only costs a read.
		c.capacity.Store(min(1<<bits.Len64(token), uint64(math.Pow10(len(FormatToken(token))))) - 1)
	}
	return nil
}

// newest returns the token in the cell, and whether its row exists.
func (c cell) newest(ctx context.Context, s Session) (token uint64, found bool, err error) {
	var value sql.NullInt64
	err = s.QueryRowContext(ctx, c.read, c.key).Scan(&value)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return 0, false, nil
	case err != nil:
		return 0, false, c.fail("reading the newest token", err)
	case !value.Valid || value.Int64 < 0:
		return 0, false, c.fail("reading the newest token",
			errors.New("it is NULL or negative: declare the column NOT NULL DEFAULT 0"))
	}
	return uint64(value.Int64), true, nil
}

func (c cell) fail(doing string, err error) error {
	return fmt.Errorf("fence: %q: %s: %w", c.resource, doing, err)
}
