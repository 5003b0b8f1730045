package chaos_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/redlock"
)

// See what your own service does when Redis stores the lock, but the replies are lost. The service connects to a proxy in
// front of each server.
func Example_yourOwnService() {
	ctx := context.Background()
	servers, err := redisserver.StartFleet(ctx, 3, redisserver.Opened()) // redis-server processes
	if err != nil {
		log.Fatal(err)
	}
	var nodes []string // the addresses for your service
	var proxies []*faultproxy.Proxy
	for _, server := range servers {
		proxy, err := faultproxy.Start(server.Addr(), 1)
		if err != nil {
			log.Fatal(err)
		}
		nodes, proxies = append(nodes, proxy.Addr()), append(proxies, proxy)
	}
	defer func() {
		for i, server := range servers {
			_ = errors.Join(proxies[i].Close(), server.Close())
		}
	}()

	locker, err := redlock.Open(ctx, nodes) // your service begins here
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	book := func(context.Context, *redlock.Lease) error {
		fmt.Println("booked")
		return nil
	}

	for _, proxy := range proxies[:2] { // a majority executes the next acquire, but the replies are lost
		proxy.DropReply(1, faultproxy.Containing("acquire"), faultproxy.ThenReset)
	}
	err = locker.TryDo(ctx, "invoice:42", book)
	fmt.Println("no majority replied:", errors.Is(err, redlock.ErrNoQuorum))
	err = locker.Do(ctx, "invoice:42", book) // the lock is free, or will be soon
	fmt.Println("then:", err)
	// Output:
	// no majority replied: true
	// booked
	// then: <nil>
}
