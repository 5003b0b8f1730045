// Handover passes a held lock from one process to another, without a moment in which a third could take it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	ctx := context.Background()
	nodes := strings.Split(os.Getenv("REDLOCK_NODES"), ",")
	ticket, err := accept(ctx, nodes)
	if err != nil {
		log.Fatal(err)
	}
	if err := work(ctx, nodes, ticket); err != nil {
		log.Fatal(err)
	}
}

// accept stands for a web server that locks a job and passes the ticket to a worker.
func accept(ctx context.Context, nodes []string) (ticket string, err error) {
	locker, err := redlock.Open(ctx, nodes)
	if err != nil {
		return "", err
	}
	defer locker.Close()

	lease, err := locker.Acquire(ctx, "export:7")
	if err != nil {
		return "", err
	}
	fmt.Println("server: acquired", lease.Name(), "with token", lease.Token())
	return lease.Detach() // stops renewal here, and leaves the lock held until its TTL has passed
}

// work stands for the worker process, which continues the lease.
func work(ctx context.Context, nodes []string, ticket string) error {
	locker, err := redlock.Open(ctx, nodes)
	if err != nil {
		return err
	}
	defer locker.Close()

	lease, err := locker.Resume(ctx, ticket)
	if err != nil {
		return err
	}
	defer lease.Release(ctx)
	fmt.Println("worker: resumed", lease.Name(), "with token", lease.Token())
	return nil // do the work before this line, with lease.Context()
}
