package redlock_test

import (
	"context"
	"errors"
	"expvar"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// Run a critical section while holding a lock.
//
// In all examples, REDLOCK_NODES holds the addresses of the lock servers, such as "10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379".
// Servers that have just started grant their first lock after 30 seconds; see the example of WithGuard for development.
func Example() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	err = locker.Do(ctx, "invoice:42", func(ctx context.Context, lease *redlock.Lease) error {
		fmt.Println("holding", lease.Name())
		return ctx.Err() // ctx is canceled if the lock is lost
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: holding invoice:42
}

// Turn off the restart guard for development, so that a server that has just started grants locks at once.
func ExampleWithGuard() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","),
		redlock.WithGuard(redlock.GuardOff), // development only: a restart of Redis can now give one lock to two holders
	)
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	err = locker.Do(ctx, "first-lock", func(context.Context, *redlock.Lease) error {
		fmt.Println("acquired without a quarantine")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: acquired without a quarantine
}

// Initialize new servers, so that they grant locks without a quarantine. Do this once, while no client holds a lock.
func ExampleLocker_Bootstrap() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	if err := locker.Bootstrap(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready:", locker.Ready(ctx) == nil)
	// Output: ready: true
}

// Wait at most two seconds for the lock, and handle each kind of failure.
func ExampleLocker_Do() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	err = locker.Do(ctx, "order:7", func(ctx context.Context, _ *redlock.Lease) error {
		fmt.Println("shipping order 7")
		return ctx.Err()
	}, redlock.WithMaxWait(2*time.Second))
	switch {
	case errors.Is(err, redlock.ErrLost):
		fmt.Println("the lock was lost during the work, which may be incomplete")
	case errors.Is(err, redlock.ErrHeld):
		fmt.Println("another client holds the lock")
	case errors.Is(err, redlock.ErrNoQuorum):
		fmt.Println("too few lock servers are available")
	case err != nil:
		log.Fatal(err)
	}
	// Output: shipping order 7
}

// Run a job on only one of several machines that all start it at about the same time.
func ExampleLocker_TryDo() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	for _, machine := range []string{"A", "B"} {
		err := locker.TryDo(ctx, "nightly-report", func(context.Context, *redlock.Lease) error {
			fmt.Println(machine, "writes the report")
			return nil
		}, redlock.WithMinHold(20*time.Second)) // keeps the lock for machines that start late
		if errors.Is(err, redlock.ErrHeld) {
			fmt.Println(machine, "skips the report")
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// A writes the report
	// B skips the report
}

// Lock two accounts for a transfer. The order of the names does not matter, so opposite transfers cannot deadlock.
func ExampleLocker_DoAll() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	err = locker.DoAll(ctx, []string{"account:2", "account:1"}, func(ctx context.Context, leases *redlock.Leases) error {
		fmt.Println("holding both:", leases.Valid())
		return ctx.Err()
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: holding both: true
}

// Wait for a lock, and release it yourself.
func ExampleLocker_Acquire() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	lease, err := locker.Acquire(ctx, "invoice:43", redlock.WithMaxWait(5*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)

	fmt.Println("valid:", lease.Valid()) // pass lease.Context() to the work, so that it stops if the lock is lost
	// Output: valid: true
}

// Try to acquire a lock without waiting, and find out who holds it.
func ExampleLocker_TryAcquire() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","), redlock.WithHolder("worker-1"))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	lease, err := locker.TryAcquire(ctx, "invoice:44")
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)

	_, err = locker.TryAcquire(ctx, "invoice:44")
	if held, ok := errors.AsType[*redlock.HeldError](err); ok {
		fmt.Println("held by", held.Holder)
	}
	// Output: held by worker-1
}

// Hold a read lock. Other readers are admitted, and writers are not.
func ExampleWithShared() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	first, err := locker.Acquire(ctx, "price-list", redlock.WithShared())
	if err != nil {
		log.Fatal(err)
	}
	defer first.Release(ctx)
	second, err := locker.Acquire(ctx, "price-list", redlock.WithShared())
	if err != nil {
		log.Fatal(err)
	}
	defer second.Release(ctx)

	_, err = locker.TryAcquire(ctx, "price-list")
	fmt.Println("a writer is refused:", errors.Is(err, redlock.ErrHeld))
	// Output: a writer is refused: true
}

// Stop the work as soon as the lease expires, and find out why it was stopped.
func ExampleLease_Context() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	lease, err := locker.Acquire(ctx, "job", redlock.WithTTL(time.Second), redlock.WithoutRenewal())
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)

	<-lease.Context().Done()
	fmt.Println("lost:", errors.Is(context.Cause(lease.Context()), redlock.ErrLost))
	// Output: lost: true
}

// Each holder gets a greater fencing token, so a resource can reject the late write of an earlier holder.
func ExampleLease_Token() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	var tokens []uint64
	for range 2 {
		err := locker.Do(ctx, "account:42", func(_ context.Context, lease *redlock.Lease) error {
			tokens = append(tokens, lease.Token())
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}

	guard := fence.NewMemory() // package fence also has guards for SQL, Redis and HTTP
	write := func(context.Context) error { return nil }
	fmt.Println("second holder:", guard.Write(ctx, "account:42", tokens[1], write))
	fmt.Println("first holder is stale:", errors.Is(guard.Write(ctx, "account:42", tokens[0], write), fence.ErrStale))
	// Output:
	// second holder: <nil>
	// first holder is stale: true
}

// Publish counters at /debug/vars.
func ExampleLocker_Stats() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	expvar.Publish("locks", expvar.Func(func() any {
		s := locker.Stats()
		return map[string]uint64{"acquired": s.Acquired, "lost": s.Lost, "no_quorum": s.MissedNoQuorum}
	}))
	fmt.Println(expvar.Get("locks"))
	// Output: {"acquired":0,"lost":0,"no_quorum":0}
}

// Hand a lease over to another process, which needs only a string, the ticket.
func ExampleLocker_Resume() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	first, err := locker.Acquire(ctx, "import")
	if err != nil {
		log.Fatal(err)
	}
	ticket, err := first.Detach() // send the ticket to the process that continues the import
	if err != nil {
		log.Fatal(err)
	}

	second, err := locker.Resume(ctx, ticket)
	if err != nil {
		log.Fatal(err)
	}
	defer second.Release(ctx)
	fmt.Println("resumed", second.Name())
	// Output: resumed import
}
