// Elector runs gocron jobs only in the process that is the leader.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// skewElector is a gocron.Elector whose new leader waits for maxSkew before it runs jobs. Otherwise a leader whose
// clock is behind could repeat the last tick of its predecessor.
type skewElector struct {
	elector *leader.Elector
	maxSkew time.Duration
}

func (e skewElector) IsLeader(ctx context.Context) error {
	if term, ok := e.elector.Term(); !ok || time.Since(term.Started) < e.maxSkew {
		return leader.ErrNotLeader
	}
	return e.elector.IsLeader(ctx)
}

func main() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	elector, err := leader.New(locker, "scheduler")
	if err != nil {
		log.Fatal(err)
	}
	defer elector.Close()
	go func() {
		if err := elector.Run(ctx, leader.Idle); !errors.Is(err, leader.ErrClosed) {
			log.Fatal(err) // Run outlasts outages, so this is a configuration error
		}
	}()

	scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(skewElector{elector, time.Second}))
	if err != nil {
		log.Fatal(err)
	}
	_, err = scheduler.NewJob(
		gocron.CronJob("* * * * * *", true), // every second
		gocron.NewTask(func() { fmt.Println(time.Now().Format(time.TimeOnly), "report by process", os.Getpid()) }),
	)
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	time.Sleep(8 * time.Second) // a service would wait for SIGTERM

	// Shutdown waits up to 10 seconds for running jobs. Only then does the deferred Close give up the leadership.
	if err := scheduler.Shutdown(); err != nil {
		log.Print(err)
	}
}
