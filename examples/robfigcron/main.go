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
	ctx       context.Context // canceling it stops the runs, and their wait for the servers
	scheduler *cron.Cron
	id        cron.EntryID
	locker    *redlock.Locker
	name      string
	work      func(ctx context.Context, tick time.Time) error
	// maxDelay is how long after its tick a run may start. It should cover an outage of the servers and their quarantine.
	maxDelay time.Duration
	// maxSkew is the largest difference between the machines' clocks, plus a few seconds.
	maxSkew time.Duration
}

// Run locks the current tick, and keeps the lock until no other process may start that tick.
func (j *tickJob) Run() {
	tick := j.scheduler.Entry(j.id).Prev // the scheduled time, which is the same in every process
	name := j.name + ":" + tick.UTC().Format(time.RFC3339Nano)
	wait := time.Until(tick.Add(j.maxDelay))
	if wait <= 0 {
		log.Printf("%s skipped: it is more than %v late", name, j.maxDelay)
		return
	}
	err := j.locker.TryDo(j.ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
		return j.work(ctx, tick) // this ctx is canceled if the lock is lost
	}, redlock.WithOutageWait(wait), redlock.WithRenewedHold(wait+j.maxSkew))
	if err != nil && !errors.Is(err, redlock.ErrHeld) && j.ctx.Err() == nil { // ErrHeld means that another process has the tick
		log.Printf("%s failed: %v", name, err)
	}
}

func main() {
	locker, err := redlock.Open(context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	ctx, stopRuns := context.WithCancel(context.Background())
	defer stopRuns()
	scheduler := cron.New(cron.WithSeconds(), cron.WithLocation(time.UTC))
	job := &tickJob{
		ctx: ctx, scheduler: scheduler, locker: locker, name: "digest", work: digest,
		maxDelay: time.Minute + 2*locker.MaxTTL(), maxSkew: 30 * time.Second,
	}
	job.id, err = scheduler.AddJob("* * * * * *", job) // every second
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	time.Sleep(8 * time.Second) // a service would wait for SIGTERM
	stopped := scheduler.Stop()
	stopRuns()
	<-stopped.Done()

	// Keep the locks of the latest ticks for as long as the shutdown may take.
	grace, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = locker.AwaitHolds(grace)
}

func digest(_ context.Context, tick time.Time) error {
	fmt.Println(tick.Format(time.TimeOnly), "digest by process", os.Getpid())
	return nil
}
