// A user's program that runs one tick of a gocron job under a lock.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockgocron"
)

func main() {
	locker, err := redlock.Open(context.Background(), []string{os.Getenv("REDLOCK_NODES")})
	if err != nil {
		log.Fatal(err)
	}
	scheduler, err := gocron.NewScheduler()
	if err != nil {
		log.Fatal(err)
	}
	ran := make(chan struct{})
	job := redlockgocron.Job{Name: "redlockgocron", Schedule: "* * * * * *", Run: func(context.Context, time.Time) error {
		ran <- struct{}{}
		return nil
	}}
	if _, err := redlockgocron.NewJob(scheduler, locker, job); err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	<-ran
	fmt.Println("locked")
}
