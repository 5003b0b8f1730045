// Locker runs a gocron job once per tick, however many processes run this program.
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
	"github.com/google/uuid"

	"github.com/quorumlock/quorumlock/redlock"
)

// tickLocker is a gocron.Locker that grants each tick of a job to one process.
type tickLocker struct {
	locker *redlock.Locker
	unit   time.Duration // every tick is a multiple of this: time.Minute for a five-field cron expression
	now    func() time.Time
}

// Lock claims the current tick. The claim stays on the servers for 30 seconds, so that late processes find it.
func (l tickLocker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	name := job + ":" + l.now().Round(l.unit).UTC().Format(time.RFC3339Nano)
	claim := func(context.Context, *redlock.Lease) error { return nil }
	return l, l.locker.TryDo(ctx, name, claim, redlock.WithTTL(30*time.Second), redlock.WithMinHold(30*time.Second))
}

// Unlock does nothing: the claim expires by itself.
func (tickLocker) Unlock(context.Context) error { return nil }

func main() {
	locker, err := redlock.Open(context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(tickLocker{locker, time.Second, time.Now}))
	if err != nil {
		log.Fatal(err)
	}
	_, err = scheduler.NewJob(
		gocron.CronJob("* * * * * *", true), // every second
		gocron.NewTask(func() { fmt.Println(time.Now().Format(time.TimeOnly), "report by process", os.Getpid()) }),
		gocron.WithName("report"),
		gocron.WithEventListeners(gocron.AfterLockError(func(_ uuid.UUID, job string, err error) {
			if !errors.Is(err, redlock.ErrHeld) { // ErrHeld means that another process has claimed the tick
				log.Printf("%s skipped: %v", job, err)
			}
		})),
	)
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	time.Sleep(8 * time.Second) // a service would wait for SIGTERM
	if err := scheduler.Shutdown(); err != nil {
		log.Print(err)
	}
}
