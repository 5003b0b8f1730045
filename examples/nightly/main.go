// Nightly runs a job once a night in one of several processes: the current leader. The job writes to a database that
// keeps one report a night, and that rejects an old leader once a newer one has written.
//
// Run as many processes as you like, with the lock nodes in REDLOCK_NODES and a shared database:
//
//	REDLOCK_NODES=redis://10.0.0.1:6379,redis://10.0.0.2:6379,redis://10.0.0.3:6379 go run ./nightly -db reports.db
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	_ "modernc.org/sqlite" // the driver

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// role is the name of the leader's lock. All processes that write reports use the same one.
const role = "nightly-report"

func main() {
	path := flag.String("db", "reports.db", "the database's file")
	every := flag.Duration("every", 24*time.Hour, "how often a report is due")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","), *path, *every)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// run takes part in the election until ctx ends.
func run(ctx context.Context, nodes []string, path string, every time.Duration) (err error) {
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(4000)&_pragma=journal_mode(wal)")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	j, err := newJob(ctx, db, every)
	if err != nil {
		return err
	}
	locker, err := redlock.Open(ctx, nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locker.Close()) }()
	elector, err := leader.New(locker, role)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, elector.Close()) }()
	if err := elector.Run(ctx, j.lead); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// A job writes the nightly report.
type job struct {
	db    *sql.DB
	guard *fence.Table
	every time.Duration
}

// newJob creates missing tables.
func newJob(ctx context.Context, db *sql.DB, every time.Duration) (*job, error) {
	guard, err := fence.NewTable(db, fence.SQLite, "fence")
	if err != nil {
		return nil, err
	}
	const reports = "CREATE TABLE IF NOT EXISTS reports (night INTEGER PRIMARY KEY, token INTEGER NOT NULL)"
	for _, statement := range []string{guard.DDL(), reports} {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return nil, err
		}
	}
	return &job{db: db, guard: guard, every: every}, nil
}

// lead writes a report each night while this process leads. It starts with the current night, because the previous
// leader may have died before it wrote that report.
func (j *job) lead(ctx context.Context, term leader.Term) error {
	log.Printf("leads with token %d", term.Token)
	for {
		night := time.Now().Truncate(j.every)
		if err := j.write(ctx, term.Token, night); err != nil {
			return err // includes fence.ErrStale: a newer leader has written, so this one stops
		}
		select {
		case <-time.After(time.Until(night.Add(j.every))):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// write adds the report of a night unless it exists. The token is checked in the same transaction: if this leader was
// paused and has a successor that it does not know of yet, the write fails with fence.ErrStale.
func (j *job) write(ctx context.Context, token uint64, night time.Time) error {
	return j.guard.InTx(ctx, role, token, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO reports (night, token) VALUES (?, ?) ON CONFLICT (night) DO NOTHING",
			night.UnixMilli(), int64(token)) // a token is under 2^53
		return err
	})
}
