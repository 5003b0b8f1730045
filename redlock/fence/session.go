package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// A Session runs SQL statements. It is a *sql.Tx, whose statements take effect when it is committed, or a *sql.DB or
// *sql.Conn, whose statements take effect at once.
type Session interface {
	ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, statement string, args ...any) *sql.Row
}

// A cell is the place in a database that has the newest token of one resource.
type cell struct {
	dialect  Dialect
	resource string
	raise    string // an UPDATE with the arguments token, key, token
	read     string // a SELECT of the newest token, with the argument key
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
		return raised, nil
	}
	newest, found, err := c.newest(ctx, s)
	switch {
	case err != nil:
		return 0, err
	case !found:
		return missing, nil
	case newest == token && c.dialect == MySQL:
		return raised, nil // MySQL does not count a row whose values stay the same
	}
	return changed, Check(c.resource, token, newest)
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
