// Controller elects a leader with the three callbacks of client-go's leader election. Run it several times, each time
// with another identity, and stop the leader with Ctrl-C:
//
//	go run ./controller pod-a
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	if len(os.Args) != 2 || os.Args[1] == "" {
		log.Fatal("usage: controller IDENTITY")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	err = RunElection(ctx, locker, "controller", os.Args[1], Callbacks{
		OnStartedLeading: func(ctx context.Context) {
			log.Print("started leading")
			<-ctx.Done() // a controller would run its workers here, and wait for them to stop
		},
		OnStoppedLeading: func() { log.Print("stopped leading") },
		OnNewLeader:      func(identity string) { log.Print("the leader is ", identity) },
	})
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}
