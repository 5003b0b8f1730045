package main

import (
	"database/sql"
	"errors"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

func TestFenceGuards_PassConformanceSuiteOnPostgreSQL(t *testing.T) {
	t.Parallel()
	db := startPostgreSQL(t)
	testGuards(t, db, fence.PostgreSQL, "VARCHAR(512)", createTogether)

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
	testGuards(t, startMariaDB(t), fence.MySQL, "VARBINARY(512)", createTogether)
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
