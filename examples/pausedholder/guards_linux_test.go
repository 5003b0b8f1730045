package main

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

func TestFenceGuards_PassConformanceSuiteOnPostgreSQL(t *testing.T) {
	t.Parallel()
	db := startPostgreSQL(t)
	testGuards(t, db, fence.PostgreSQL, "VARCHAR(512)", createTogether)
	testTransactions(t, db, fence.PostgreSQL)
	t.Run("a new resource does not wait for another", func(t *testing.T) { testIndependence(t, db, fence.PostgreSQL) })

	t.Run("DDL fails if a type has the table's name", func(t *testing.T) {
		run(t, db, "CREATE TYPE taken AS ENUM ('x')")
		table, err := fence.NewTable(db, fence.PostgreSQL, "taken")
		testkit.Must(t, err)
		if _, err := db.ExecContext(t.Context(), table.DDL()); err == nil {
			t.Error("DDL succeeded without creating the table, want an error")
		}
	})
}

func TestFenceGuards_PassConformanceSuiteOnMariaDB(t *testing.T) {
	t.Parallel()
	db := startMariaDB(t)
	testGuards(t, db, fence.MySQL, "VARBINARY(512)", createTogether)
	testTransactions(t, db, fence.MySQL)
	t.Run("a new resource does not wait for another", func(t *testing.T) { testIndependence(t, db, fence.MySQL) })
	t.Run("a small column", func(t *testing.T) { testSmallColumn(t, db) })
	t.Run("GORM", func(t *testing.T) { testGORM(t, db) })
}

// createTogether creates the table from several connections concurrently, like machines that start at the same time.
func createTogether(t *testing.T, db *sql.DB, table *fence.Table) {
	t.Helper()
	const rounds, machines = 100, 3
	for round := range rounds {
		errs, begin := make([]error, machines), make(chan struct{})
		var all sync.WaitGroup
		for i := range errs {
			conn, err := db.Conn(t.Context())
			testkit.Must(t, err)
			all.Go(func() {
				<-begin
				_, err := conn.ExecContext(t.Context(), table.DDL())
				errs[i] = errors.Join(err, conn.Close())
			})
		}
		close(begin)
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if round < rounds-1 {
			run(t, db, "DROP TABLE fence")
		}
	}
}

// testIndependence runs the first transaction on a resource inside the first transaction on its neighbor.
func testIndependence(t *testing.T, db *sql.DB, dialect fence.Dialect) {
	table, err := fence.NewTable(db, dialect, "neighbors")
	testkit.Must(t, err)
	run(t, db, table.DDL())
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	testkit.Must(t, table.InTx(ctx, "report:2026", realToken, func(ctx context.Context, _ *sql.Tx) error {
		return table.InTx(ctx, "invoice:1", realToken, doNothing)
	}))
}

// testSmallColumn uses columns that clip a token, as they do in MySQL without strict mode.
func testSmallColumn(t *testing.T, db *sql.DB) {
	ctx := t.Context()
	conn, err := db.Conn(ctx)
	testkit.Must(t, err)
	defer conn.Close()
	exec := func(statement string, args ...any) sql.Result {
		result, err := conn.ExecContext(ctx, statement, args...)
		testkit.Must(t, err)
		return result
	}
	exec("SET sql_mode = ''")
	for kind, fits := range map[string]uint64{"INT": 1<<31 - 1, "DECIMAL(5)": 70_001, "BIGINT": fence.MaxToken} {
		exec("CREATE OR REPLACE TABLE small (id INT PRIMARY KEY, n INT NOT NULL DEFAULT 0, fence " + kind + " NOT NULL DEFAULT 0)")
		exec("INSERT INTO small (id) VALUES (1), (2), (3), (4)")
		column, err := fence.NewColumn(fence.MySQL, "small", "id", "fence")
		testkit.Must(t, err)
		testkit.Must(t, column.Update(ctx, conn, 1, fits, fence.Values{"n": 0})) // changes only the token
		token := min(fits*3/2, fence.MaxToken)
		for round := range 2 { // in the second round, the clipped token is already there
			for call, err := range map[string]error{
				"Register": column.Register(ctx, conn, 2, token),
				"Update":   column.Update(ctx, conn, 3, token, fence.Values{"n": 1 + round}),
				"Judge":    column.Judge(ctx, conn, 4, token, exec("UPDATE small SET n = n + 1, fence = ? WHERE id = 4", token)),
			} {
				if refused := err != nil && strings.Contains(err.Error(), "64-bit"); refused != (kind != "BIGINT") || !refused && err != nil {
					t.Errorf("%s with token %d in a column of type %s: %v", call, token, kind, err)
				}
			}
		}
		if written := query(t, conn, "SELECT n FROM small WHERE id = 3") > 0; written != (kind == "BIGINT") {
			t.Errorf("with a column of type %s, Update has written its values: %v", kind, written)
		}
	}
}
