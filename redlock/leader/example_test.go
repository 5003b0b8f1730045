package leader_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// Let one of many processes clean up every minute. Every process runs this program.
//
// In all examples, REDLOCK_NODES holds the addresses of the lock servers, such as "10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379".
func Example() {
	ctx, stop := context.WithCancel(context.Background()) // a service would use signal.NotifyContext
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

	err = elector.Run(ctx, func(ctx context.Context, _ leader.Term) error {
		for {
			fmt.Println("cleaning up")
			stop() // only this example stops after the first run
			select {
			case <-time.After(time.Minute):
			case <-ctx.Done(): // this process must stop leading
				return nil
			}
		}
	})
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output: cleaning up
}

// Pass the term's fencing token with every write, so that the write of a deposed leader is rejected.
func ExampleElector_Run() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	elector, err := leader.New(locker, "reporter")
	if err != nil {
		log.Fatal(err)
	}
	defer elector.Close()

	guard := fence.NewMemory() // several processes would share a fence.Table or a fence.Redis
	err = elector.Run(ctx, func(ctx context.Context, term leader.Term) error {
		defer stop() // only this example stops after the first term
		return guard.Write(ctx, "reports", term.Token, func(context.Context) error {
			fmt.Println("writing the report")
			return nil
		})
	})
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output: writing the report
}

// Take part in several elections at once. Each role has its own leader, in this process or another.
func ExampleElector_Run_severalRoles() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	elected := make(chan string)
	var electors sync.WaitGroup
	for _, role := range []string{"indexer", "mailer"} {
		elector, err := leader.New(locker, role)
		if err != nil {
			log.Fatal(err)
		}
		electors.Go(func() {
			_ = elector.Run(ctx, func(ctx context.Context, term leader.Term) error {
				elected <- term.Role
				<-ctx.Done()
				return nil
			})
		})
	}
	fmt.Println("leading", <-elected)
	fmt.Println("leading", <-elected)
	stop()
	electors.Wait() // both roles are free now
	// Unordered output:
	// leading indexer
	// leading mailer
}

// Check before each job whether this process is the leader, as schedulers such as gocron do.
func ExampleElector_IsLeader() {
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
	fmt.Println("before the election:", elector.IsLeader(ctx))

	go func() { _ = elector.Run(ctx, leader.Idle) }() // Close stops it
	for change := range elector.Observe(ctx) {
		if change.Leader.Self {
			break
		}
	}
	fmt.Println("after the election:", elector.IsLeader(ctx))
	// Output:
	// before the election: leader: not the leader
	// after the election: <nil>
}

// Find out who the leader is. Any process can ask, even one that does not call Run.
func ExampleElector_Leader() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","), redlock.WithHolder("worker-1"))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	elector, err := leader.New(locker, "billing")
	if err != nil {
		log.Fatal(err)
	}
	defer elector.Close()

	elected := make(chan struct{})
	go func() {
		_ = elector.Run(ctx, func(ctx context.Context, _ leader.Term) error {
			elected <- struct{}{}
			<-ctx.Done()
			return nil
		})
	}()
	<-elected

	current, err := elector.Leader(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the leader is", current.Holder)
	// Output: the leader is worker-1
}
