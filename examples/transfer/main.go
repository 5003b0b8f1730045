// Transfer moves money between two accounts under the locks of both. The balances are in a database that refuses holders
// whose locks have ended:
//
//	REDLOCK_NODES=10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379 go run ./transfer
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","), "accounts.db")
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, nodes []string, path string) (err error) {
	accounts, err := openAccounts(ctx, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, accounts.db.Close()) }()
	locker, err := redlock.Open(ctx, nodes)
	if err != nil {
		return err
	}
	defer locker.Close()

	if err := transfer(ctx, locker, accounts, "ada", "bob", 30_00); err != nil {
		return err
	}
	for _, name := range []string{"ada", "bob"} {
		cents, err := accounts.balance(ctx, accounts.db, name)
		if err != nil {
			return err
		}
		log.Printf("%s has %d.%02d", name, cents/100, cents%100)
	}
	return nil
}

// transfer moves money from one account to another. Transfers in the other direction may run at the same time: the locks
// are taken in an order that does not depend on from and to.
func transfer(ctx context.Context, locker *redlock.Locker, accounts *accounts, from, to string, cents int64) error {
	fromLock, toLock := "account:"+from, "account:"+to
	return locker.DoAll(ctx, []string{fromLock, toLock}, func(ctx context.Context, leases *redlock.Leases) error {
		return accounts.move(ctx, cents,
			account{from, leases.Of(fromLock).Token()},
			account{to, leases.Of(toLock).Token()})
	})
}
