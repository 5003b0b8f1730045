// Multilock moves money between two accounts in both directions at once, without a deadlock.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"

	"github.com/quorumlock/quorumlock/redlock"
)

// An account stands in for a database row that several processes update.
type account struct {
	name    string
	balance int
}

func main() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	transfer := func(from, to *account, amount int) {
		names := []string{"account:" + from.name, "account:" + to.name}
		err := locker.DoAll(ctx, names, func(context.Context, *redlock.Leases) error {
			from.balance -= amount
			to.balance += amount
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}

	checking, savings := &account{"checking", 100}, &account{"savings", 100}
	var transfers sync.WaitGroup
	for range 10 {
		transfers.Go(func() { transfer(checking, savings, 5) })
		transfers.Go(func() { transfer(savings, checking, 2) })
	}
	transfers.Wait()
	fmt.Println("checking:", checking.balance, "savings:", savings.balance)
}
