package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// An Email is the payload of a task.
type Email struct{ To, Text string }

// publishDigests adds a task every morning until ctx ends. Every machine calls it, and one of them adds the task.
func publishDigests(ctx context.Context, data *redis.Client, locker *redlock.Locker) error {
	elector, err := leader.New(locker, "mail-maintainer")
	if err != nil {
		return err
	}
	defer elector.Close()
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		return err
	}
	everyMorning, err := taskqueue.Cron("0 7 * * *", berlin) // time.Local may differ between machines
	if err != nil {
		return err
	}
	maintainer, err := taskqueue.NewMaintainer(data, "mail", elector,
		taskqueue.WithCatchUp(1), // one late run after an outage, however many were missed
		taskqueue.WithCron("digest", everyMorning, func(day time.Time) Email {
			return Email{To: "everybody", Text: "News of " + day.Format(time.DateOnly)}
		}))
	if err != nil {
		return err
	}
	return maintainer.Run(ctx)
}

// Add a task every morning. Every process runs a Maintainer, and only the elected leader adds the task. REDLOCK_NODES holds
// the comma-separated addresses of the lock servers for the election.
func ExampleMaintainer() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()

	ctx, stop := context.WithTimeout(ctx, 50*time.Millisecond) // a service would run until it is shut down
	defer stop()
	if err := publishDigests(ctx, client, locker); !errors.Is(err, context.DeadlineExceeded) {
		log.Fatal(err)
	}
	fmt.Println("stopped")
	// Output: stopped
}
