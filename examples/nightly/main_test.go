package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// TestMain fails the tests if they leave a goroutine or a process behind.
func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

func open(t *testing.T, path string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(4000)")
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

// count returns the result of a query for a number, or 0 while the tables do not exist yet.
func count(t *testing.T, db *sql.DB, query string) (n int) {
	t.Helper()
	_ = db.QueryRowContext(t.Context(), query).Scan(&n)
	return n
}

// The first leader resigns, and a second one takes over. Each report is stored with its leader's fencing token. No report
// may have a lower token than the report of an earlier night.
func TestRun_KeepsReportsInTokenOrderAcrossHandover(t *testing.T) {
	var nodes []string
	for _, server := range quorumtest.LockNodes(t, 3) {
		nodes = append(nodes, "redis://"+server.Addr())
	}
	path := filepath.Join(t.TempDir(), "reports.db")
	const every = 50 * time.Millisecond
	db := open(t, path)
	var first, second sync.WaitGroup
	start := func(member *sync.WaitGroup) (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		member.Go(func() {
			if err := run(ctx, nodes, path, every); err != nil {
				t.Error(err)
			}
		})
		return func() { cancel(); member.Wait() }
	}
	stopFirst := start(&first)
	testkit.Eventually(t, "the first leader has written a report", func() bool { return count(t, db, "SELECT COUNT(*) FROM reports") > 0 })
	stopSecond := start(&second)
	stopFirst() // the first process resigns
	testkit.Eventually(t, "both leaders have written reports", func() bool { return count(t, db, "SELECT COUNT(DISTINCT token) FROM reports") == 2 })
	stopSecond()

	if n := count(t, db, "SELECT COUNT(*) FROM reports a JOIN reports b ON a.night < b.night AND a.token > b.token"); n != 0 {
		t.Errorf("%d reports of an old leader came after those of a newer one", n)
	}
}

// A paused leader writes with its old fencing token after a newer leader has written. The database must reject that write.
func TestWrite_RejectsStaleToken(t *testing.T) {
	db := open(t, filepath.Join(t.TempDir(), "reports.db"))
	j, err := newJob(t.Context(), db, time.Hour)
	testkit.Must(t, err)
	const old, newer = 33, 34
	night := time.Now().Truncate(time.Hour)
	for i, tc := range []struct {
		token uint64
		night time.Time
		want  error
	}{
		{old, night, nil},
		{newer, night.Add(time.Hour), nil},
		{old, night.Add(2 * time.Hour), fence.ErrStale},
		{newer, night.Add(time.Hour), nil}, // the report exists, so this does nothing
	} {
		if err := j.write(t.Context(), tc.token, tc.night); !errors.Is(err, tc.want) {
			t.Errorf("write %d: %v, want %v", i, err, tc.want)
		}
	}
	if n := count(t, db, "SELECT COUNT(*) FROM reports"); n != 2 {
		t.Errorf("%d reports, want 2", n)
	}
}
