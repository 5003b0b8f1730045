package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/fence/fencetest"
)

// TestMain fails the tests if they leave a goroutine or a process behind.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

// A holder is paused until its lock has expired, and then writes. Unless the database checks fencing tokens on both reads
// and writes, it accepts that write, and the next holder then overwrites it.
func Example_main() {
	main()
	// Output:
	// no guard:
	//   the paused holder's +10: taken, the next one's +5: taken
	//   the balance is 105
	// guarded writes:
	//   the paused holder's +10: taken, the next one's +5: taken
	//   the balance is 105
	// guarded reads and writes:
	//   the paused holder's +10: refused, the next one's +5: taken
	//   the balance is 105
}

// open returns a database in a file, which several connections can share.
func open(t *testing.T) *sql.DB {
	t.Helper()
	return openWaiting(t, "4000")
}

// openWaiting is like open, but a statement waits for another writer for the given number of milliseconds.
func openWaiting(t *testing.T, milliseconds string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_pragma=busy_timeout("+milliseconds+")&_pragma=journal_mode(wal)&_pragma=synchronous(off)")
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

func run(t *testing.T, db *sql.DB, statement string, args ...any) {
	t.Helper()
	if _, err := db.ExecContext(t.Context(), statement, args...); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

func query(t *testing.T, db fence.Session, statement string) (value int) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), statement).Scan(&value); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
	return value
}

func newTable(t *testing.T, db *sql.DB) *fence.Table {
	t.Helper()
	table, err := fence.NewTable(db, fence.SQLite, "fence")
	testkit.Must(t, err)
	run(t, db, table.DDL())
	return table
}

func newColumn(t *testing.T, db *sql.DB) *fence.Column {
	t.Helper()
	column, err := fence.NewColumn(fence.SQLite, "accounts", "id", "fence")
	testkit.Must(t, err)
	run(t, db, "CREATE TABLE accounts (id TEXT PRIMARY KEY, balance INTEGER NOT NULL DEFAULT 0, fence INTEGER NOT NULL DEFAULT 0)")
	return column
}

func TestFenceGuards_PassConformanceSuiteOnSQLite(t *testing.T) {
	testGuards(t, open(t), fence.SQLite, "TEXT", func(t *testing.T, db *sql.DB, table *fence.Table) {
		t.Helper()
		run(t, db, table.DDL())
		run(t, db, table.DDL()) // the DDL is idempotent
	})
	testTransactions(t, openWaiting(t, "60000"), fence.SQLite)
}

// testGuards tests fence.Table and fence.Column on one database. The parameter text is the SQL type of the ID column; the
// database must compare values of that type byte for byte. The function create must create the table that stores the fencing
// tokens.
func testGuards(t *testing.T, db *sql.DB, dialect fence.Dialect, text string, create func(*testing.T, *sql.DB, *fence.Table)) {
	table, err := fence.NewTable(db, dialect, "fence")
	testkit.Must(t, err)
	column, err := fence.NewColumn(dialect, "accounts", "id", "fence")
	testkit.Must(t, err)
	create(t, db, table)
	run(t, db, "CREATE TABLE accounts (id "+text+" PRIMARY KEY, balance BIGINT NOT NULL DEFAULT 0, fence BIGINT NOT NULL DEFAULT 0)")
	addAccount := func(id string) { run(t, db, "INSERT INTO accounts (id) VALUES ("+dialect.Placeholder(1)+")", id) }

	t.Run("table", func(t *testing.T) {
		fencetest.Conformance(t, func(*testing.T) fencetest.Fixture { return fencetest.Fixture{Guard: table} })
	})
	t.Run("column", func(t *testing.T) {
		fencetest.Conformance(t, func(*testing.T) fencetest.Fixture {
			return fencetest.Fixture{Guard: column.On(db), Prepare: addAccount}
		})
	})
	t.Run("quoted names", func(t *testing.T) { testQuotedNames(t, db, dialect) })
	t.Run("no update is lost", func(t *testing.T) {
		addAccount("42")
		if err := table.Register(t.Context(), "account 42", 1); err != nil { // creates the resource's row; see fence.Table
			t.Fatal(err)
		}
		taken := compete(t, func(ctx context.Context, token uint64) error {
			return table.InTx(ctx, "account 42", token, func(ctx context.Context, tx *sql.Tx) error {
				n, err := balance(ctx, tx)
				if err != nil {
					return err
				}
				return column.Update(ctx, tx, "42", token, fence.Values{"balance": n + 1})
			})
		})
		if got := query(t, db, "SELECT balance FROM accounts WHERE id = '42'"); got != taken || taken == 0 {
			t.Errorf("the balance is %d after %d accepted increments, want the same nonzero number", got, taken)
		}
	})
}

var errWorkFailed = errors.New("the work failed")

func TestTableInTx_RollsBackDataAndTokenOnError(t *testing.T) {
	db := open(t)
	table := newTable(t, db)
	run(t, db, "CREATE TABLE things (n INTEGER)")
	add := func(token uint64, end error) error {
		return table.InTx(t.Context(), "things", token, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO things VALUES (1)")
			return errors.Join(err, end)
		})
	}
	if err := add(34, nil); err != nil {
		t.Fatal(err)
	}
	if err := add(40, errWorkFailed); !errors.Is(err, errWorkFailed) {
		t.Errorf("error %v, want %v", err, errWorkFailed)
	}
	if err := add(33, nil); !errors.Is(err, fence.ErrStale) {
		t.Errorf("an old token: %v, want ErrStale", err)
	}
	if err := add(35, nil); err != nil {
		t.Errorf("token 35 after token 40 was rolled back: got %v, want nil", err)
	}
	if n := query(t, db, "SELECT COUNT(*) FROM things"); n != 2 {
		t.Errorf("got %d rows, want those of the 2 successful transactions", n)
	}
	if err := table.Forget(t.Context(), "things"); err != nil {
		t.Fatal(err)
	}
	if err := add(1, nil); err != nil {
		t.Errorf("token 1 after Forget: got %v, want nil", err)
	}
}

func TestColumn_RejectsStaleTokenInHandwrittenSQL(t *testing.T) {
	db := open(t)
	column := newColumn(t, db)
	run(t, db, "INSERT INTO accounts (id, balance) VALUES ('42', 100), ('43', 100)")
	withdraw := func(id string, token uint64) error {
		statement := "UPDATE accounts SET balance = balance - ?, " + column.Assign(2) + " WHERE id = ? AND " + column.Admits(4)
		result, err := db.ExecContext(t.Context(), statement, 10, int64(token), id, int64(token))
		testkit.Must(t, err)
		return column.Judge(t.Context(), db, id, token, result)
	}
	for i, want := range []struct {
		token uint64
		err   error
	}{{34, nil}, {34, nil}, {33, fence.ErrStale}, {35, nil}} {
		if err := withdraw("42", want.token); !errors.Is(err, want.err) {
			t.Errorf("withdrawal %d: %v, want %v", i, err, want.err)
		}
	}
	if err := withdraw("44", 36); !errors.Is(err, sql.ErrNoRows) {
		t.Errorf("no such account: %v, want sql.ErrNoRows", err)
	}
	if sum := query(t, db, "SELECT SUM(balance) FROM accounts"); sum != 170 {
		t.Errorf("the balances are %d, want 170", sum)
	}
}

// compete calls add concurrently from several holders with interleaved fencing tokens. It returns how many calls were
// accepted.
func compete(t *testing.T, add func(ctx context.Context, token uint64) error) (taken int) {
	const holders, rounds = 4, 15
	var (
		mu  sync.Mutex
		all sync.WaitGroup
	)
	for h := range uint64(holders) {
		all.Go(func() {
			for round := range uint64(rounds) {
				err := add(t.Context(), 1+round*holders+h)
				if err != nil && !errors.Is(err, fence.ErrStale) {
					t.Errorf("holder %d: %v", h, err)
				}
				if err == nil {
					mu.Lock()
					taken++
					mu.Unlock()
				}
			}
		})
	}
	all.Wait()
	return taken
}

func balance(ctx context.Context, s fence.Session) (n int, err error) {
	err = s.QueryRowContext(ctx, "SELECT balance FROM accounts WHERE id = '42'").Scan(&n)
	return n, err
}

// Resource names and row IDs are passed as query parameters, so SQL inside them has no effect.
func TestFenceGuards_PreventSQLInjection(t *testing.T) {
	db := open(t)
	table, column := newTable(t, db), newColumn(t, db)
	const evil = "'; DROP TABLE accounts; --"
	run(t, db, "INSERT INTO accounts (id) VALUES (?)", evil)
	if err := errors.Join(
		table.Register(t.Context(), evil, 34),
		column.Register(t.Context(), db, evil, 34),
		column.Update(t.Context(), db, evil, 34, fence.Values{"balance": 7}),
	); err != nil {
		t.Error(err)
	}
	if got := query(t, db, "SELECT balance FROM accounts"); got != 7 {
		t.Errorf("the balance is %d, want 7", got)
	}
	if err := column.Update(t.Context(), db, evil, 33, fence.Values{"balance": 8}); !strings.Contains(fmt.Sprint(err), evil) {
		t.Errorf("the refusal does not name the row: %v", err)
	}
}
