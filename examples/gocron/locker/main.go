// Locker runs a gocron job once per tick, however many processes run this program.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockgocron"
)

func main() {
	locker, err := redlock.Open(context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	scheduler, err := gocron.NewScheduler()
	if err != nil {
		log.Fatal(err)
	}
	job := redlockgocron.Job{Name: "report", Schedule: "* * * * * *", Run: report} // every second
	if _, err := redlockgocron.NewJob(scheduler, locker, job); err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	time.Sleep(8 * time.Second) // a service would wait for SIGTERM
	if err := scheduler.Shutdown(); err != nil {
		log.Print(err)
	}

	// Keep the locks of the latest ticks for as long as the shutdown may take.
	grace, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = locker.AwaitHolds(grace)
}

// report does the work of one tick. Its context is canceled if the lock is lost.
func report(_ context.Context, tick time.Time) error {
	fmt.Println(tick.Format(time.TimeOnly), "report by process", os.Getpid())
	return nil
}
