package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// realToken is as large as the tokens of a Locker.
const realToken = 1798288496184321

func doNothing(context.Context, *sql.Tx) error { return nil }

// testTransactions tests concurrent transactions at the database's default isolation level.
func testTransactions(t *testing.T, db *sql.DB, dialect fence.Dialect) {
	table, err := fence.NewTable(db, dialect, "transactions")
	testkit.Must(t, err)
	run(t, db, table.DDL())
	t.Run("first transactions", func(t *testing.T) { testFirstTransactions(t, table) })
	t.Run("orders of two transactions", func(t *testing.T) { testTransactionOrders(t, table) })
}

// testFirstTransactions lets eight workers run the first transactions on 200 resources with ascending names.
func testFirstTransactions(t *testing.T, table *fence.Table) {
	const workers, total = 8, 200
	work := time.Millisecond
	if testkit.FullRun() {
		work = 20 * time.Millisecond
	}
	var (
		next, succeeded atomic.Int64
		failure         atomic.Pointer[error]
		all             sync.WaitGroup
	)
	for range workers {
		all.Go(func() {
			for n := next.Add(1); n <= total; n = next.Add(1) {
				err := table.InTx(t.Context(), fmt.Sprintf("invoice:%03d", n), realToken, func(context.Context, *sql.Tx) error {
					<-time.After(work)
					return nil
				})
				if err != nil {
					failure.Store(&err)
					continue
				}
				succeeded.Add(1)
			}
		})
	}
	all.Wait()
	t.Logf("%d of %d first transactions have succeeded", succeeded.Load(), total)
	if err := failure.Load(); err != nil {
		t.Errorf("the last failure: %v", *err)
	}
}

// testTransactionOrders runs two transactions on one resource in every order. The second one must be refused exactly if the first one
// has committed a newer token.
func testTransactionOrders(t *testing.T, table *fence.Table) {
	for order := range 16 {
		rowExists, firstIsNewer, overlaps, commits := order&1 != 0, order&2 != 0, order&4 != 0, order&8 != 0
		resource := fmt.Sprintf("row exists: %v, first is newer: %v, overlaps: %v, commits: %v", rowExists, firstIsNewer, overlaps, commits)
		first, second := uint64(realToken), uint64(realToken+1)
		if firstIsNewer {
			first, second = second, first
		}
		if rowExists {
			testkit.Must(t, table.Register(t.Context(), resource, 1))
		}
		result := make(chan error, 1)
		runSecond := func() { result <- table.InTx(t.Context(), resource, second, doNothing) }
		var end, want error
		if !commits {
			end = errWorkFailed
		} else if firstIsNewer {
			want = fence.ErrStale
		}
		err := table.InTx(t.Context(), resource, first, func(context.Context, *sql.Tx) error {
			if overlaps {
				go runSecond()
				<-time.After(20 * time.Millisecond)
				if len(result) > 0 {
					t.Errorf("%s: the second transaction has not waited for the first", resource)
				}
			}
			return end
		})
		if !errors.Is(err, end) {
			t.Fatalf("%s: the first transaction: %v, want %v", resource, err, end)
		}
		if !overlaps {
			runSecond()
		}
		if err := <-result; !errors.Is(err, want) {
			t.Errorf("%s: the second transaction: %v, want %v", resource, err, want)
		}
	}
}

// testQuotedNames uses names that are reserved words, have capitals, or contain quotes and placeholders.
func testQuotedNames(t *testing.T, db *sql.DB, dialect fence.Dialect) {
	ctx := t.Context()
	const odd = "a\"b`c?$1 $$; --"
	create := `CREATE TABLE "Account" ("key" INT PRIMARY KEY, "paidAt" INT, "a""b` + "`" + `c?$1 $$; --" BIGINT NOT NULL DEFAULT 0)`
	insert := `INSERT INTO "Account" ("key") VALUES (42)`
	if dialect == fence.MySQL {
		create = "CREATE TABLE Account (`key` INT PRIMARY KEY, paidAt INT, `a\"b``c?$1 $$; --` BIGINT NOT NULL DEFAULT 0)"
		insert = "INSERT INTO Account (`key`) VALUES (42)"
	}
	run(t, db, create)
	run(t, db, insert)
	column, err := fence.NewColumn(dialect.Quoted(), "Account", "key", odd)
	testkit.Must(t, err)
	table, err := fence.NewTable(db, dialect.Quoted(), odd)
	testkit.Must(t, err)
	run(t, db, table.DDL())
	testkit.Must(t, errors.Join(column.Update(ctx, db, 42, realToken, fence.Values{"paidAt": 1}), table.Register(ctx, "x", realToken)))
	for _, err := range []error{column.Register(ctx, db, 42, realToken-1), table.Register(ctx, "x", realToken-1)} {
		if !errors.Is(err, fence.ErrStale) {
			t.Errorf("an older token: %v, want ErrStale", err)
		}
	}
	testkit.Must(t, table.Forget(ctx, "x"))
	misspelled, err := fence.NewColumn(dialect.Quoted(), "Account", "kee", odd)
	testkit.Must(t, err)
	if err := misspelled.Register(ctx, db, "kee", realToken); err == nil {
		t.Error("a column that does not exist was accepted")
	}
}
