// Command timeline records when the clients of redsync and of this project's lock are in their critical sections, while
// their Redis server restarts or fails over. "make timeline" runs it and draws the plots in README.md and
// docs/design/benchmarks.md.
//
//	go run ./timeline ../publish/data/restart.json
//	go run ./timeline -failover ../publish/data/failover.json
//
// Each library has two clients that want the same lock. The file is written only if the run shows two holders with
// redsync and one with this project's lock.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
)

// Timing that both scenarios share.
const (
	ttl     = 8 * time.Second // redsync's default
	renewal = ttl / 3
	work    = 3 * time.Second // the length of a critical section
	limit   = time.Minute
)

// A scenario starts servers, injects one fault, and returns what the clients did.
type scenario func(context.Context) (timeline.Recording, error)

func main() {
	failover := flag.Bool("failover", false, "record a Sentinel failover instead of a restart")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, "usage: timeline [-failover] FILE.json") }
	flag.Parse()
	if flag.NArg() != 1 || flag.Arg(0) == "" {
		flag.Usage()
		os.Exit(2)
	}
	logging.Disable() // the server fails on purpose
	record := recordRestart
	if *failover {
		record = recordFailover
	}
	if err := run(record, flag.Arg(0)); err != nil {
		fmt.Fprintln(os.Stderr, "timeline:", err)
		os.Exit(1)
	}
}

func run(record scenario, path string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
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
