// Election cleans up in one process at a time: the leader.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	elector, err := leader.New(locker, "cleaner")
	if err != nil {
		log.Fatal(err)
	}
	defer elector.Close()

	err = elector.Run(ctx, func(ctx context.Context, term leader.Term) error {
		time.AfterFunc(2*time.Second, stop) // only for this demonstration: shut down as if on SIGTERM
		fmt.Println("process", os.Getpid(), "is the leader, with fencing token", term.Token)
		defer fmt.Println("process", os.Getpid(), "steps down")
		for {
			if err := cleanUp(ctx); err != nil {
				return err // gives up the leadership; this process campaigns again after a backoff
			}
			select {
			case <-time.After(time.Minute):
			case <-ctx.Done(): // the process is shutting down, or the leadership is lost
				return nil
			}
		}
	})
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}

// cleanUp stands for the leader's work.
func cleanUp(ctx context.Context) error {
	fmt.Println("process", os.Getpid(), "cleans up")
	return ctx.Err()
}
