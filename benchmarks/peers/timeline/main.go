// Command timeline kills and restarts a Redis server on which redsync and this project's lock are both held, and records
// when each client is in its critical section. "make timeline" runs it and draws the plot in docs/benchmarks.md.
//
//	go run ./timeline ../publish/data/restart.json
//
// The server does not persist its data. Each library has two clients that want the same lock: the first holds it until the
// library reports it as lost, and the second waits for it. The file is written only if the run shows two holders with
// redsync and one with this project's lock.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// The schedule of a run.
const (
	ttl       = 8 * time.Second // redsync's default
	renewal   = ttl / 3
	contendAt = time.Second
	crashAt   = 3 * time.Second // after the first renewal, and long enough before the second for the server to restart
	work      = 3 * time.Second // of the second client
	limit     = time.Minute
)

func main() {
	if len(os.Args) != 2 || os.Args[1] == "" || os.Args[1][0] == '-' {
		fmt.Fprintln(os.Stderr, "usage: timeline FILE.json")
		os.Exit(2)
	}
	logging.Disable() // the server fails on purpose
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "timeline:", err)
		os.Exit(1)
	}
}

func run(path string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	recording, err := record(ctx)
	if err != nil {
		return err
	}
	if err := recording.Check(); err != nil {
		return err
	}
	text, err := json.MarshalIndent(recording, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// record starts a server, runs the clients of both libraries on it, and crashes it once.
func record(ctx context.Context) (_ timeline.Recording, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	server, err := redisserver.Start(ctx)
	if err != nil {
		return timeline.Recording{}, err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	if err := bootstrap(ctx, server.Addr()); err != nil {
		return timeline.Recording{}, err
	}
	r := &recorder{Recording: timeline.Recording{Machine: measure.ThisMachine(ctx), TTL: ttl.Seconds()}, start: time.Now()}
	actors := []func() error{func() error { return r.crash(ctx, server) }}
	for library, do := range map[string]withLock{timeline.Redsync: withRedsync, timeline.Quorumlock: withQuorumlock} {
		actors = append(actors,
			func() error { return r.client(ctx, library, timeline.First, do, server.Addr()) },
			func() error { return r.client(ctx, library, timeline.Second, do, server.Addr()) })
	}
	err = errors.Join(measure.Together(len(actors), func(i int) error { return actors[i]() })...)
	return r.Recording, errors.Join(err, ctx.Err())
}

// A recorder collects the events of all clients.
type recorder struct {
	start time.Time
	mu    sync.Mutex
	timeline.Recording
}

func (r *recorder) note(library, client string, kind timeline.Kind) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := math.Round(time.Since(r.start).Seconds()*1000) / 1000
	r.Events = append(r.Events, timeline.Event{At: at, Library: library, Client: client, Kind: kind})
}

// crash kills the server with SIGKILL and starts it again at once, as a supervisor would.
func (r *recorder) crash(ctx context.Context, server *redisserver.Server) error {
	if !sleep(ctx, crashAt) {
		return nil
	}
	r.note("", "", timeline.Killed)
	err := errors.Join(server.Kill(), server.Restart(ctx))
	r.note("", "", timeline.Restarted)
	return err
}

// client acquires the lock once. The first client then works until it loses the lock, and the second one for a fixed time.
func (r *recorder) client(ctx context.Context, library, client string, do withLock, addr string) error {
	working := limit
	if client == timeline.Second {
		working = work
		sleep(ctx, contendAt)
	}
	r.note(library, client, timeline.Waiting)
	return do(ctx, addr, func(held context.Context) {
		r.note(library, client, timeline.Acquired)
		if sleep(held, working) {
			r.note(library, client, timeline.Released)
		} else {
			r.note(library, client, timeline.Lost)
		}
	})
}

// sleep waits for d, and reports whether ctx lasted that long.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
