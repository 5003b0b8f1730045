// Robfigcron runs a robfig/cron job once per tick, however many processes run this program.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorumlock/redlock"
)

// A tickJob is a cron.Job that runs in one process per tick. Add it to the scheduler before Start.
type tickJob struct {
	scheduler *cron.Cron
	id        cron.EntryID
	locker    *redlock.Locker
	name      string
	work      func(ctx context.Context, tick time.Time) error
}

// Run locks the current tick. The lock stays on the servers for at least 30 seconds, so that late processes find it.
func (j *tickJob) Run() {
	tick := j.scheduler.Entry(j.id).Prev // the scheduled time, which is the same in every process
	name := j.name + ":" + tick.UTC().Format(time.RFC3339Nano)
	err := j.locker.TryDo(context.Background(), name, func(ctx context.Context, _ *redlock.Lease) error {
		return j.work(ctx, tick) // this ctx is canceled if the lock is lost
	}, redlock.WithTTL(30*time.Second), redlock.WithMinHold(30*time.Second))
	if err != nil && !errors.Is(err, redlock.ErrHeld) { // ErrHeld means that another process has the tick
		log.Printf("%s failed: %v", name, err)
	}
}

func main() {
	locker, err := redlock.Open(context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	scheduler := cron.New(cron.WithSeconds(), cron.WithLocation(time.UTC))
	job := &tickJob{scheduler: scheduler, locker: locker, name: "digest", work: digest}
	job.id, err = scheduler.AddJob("* * * * * *", job) // every second
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	time.Sleep(8 * time.Second) // a service would wait for SIGTERM
	<-scheduler.Stop().Done()
}

func digest(_ context.Context, tick time.Time) error {
	fmt.Println(tick.Format(time.TimeOnly), "digest by process", os.Getpid())
	return nil
}
