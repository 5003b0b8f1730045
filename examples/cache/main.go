// Cache lets 100 callers ask for the same missing value at once. Only one of them queries the database.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// A User is the cached value. It is stored as JSON.
type User struct{ ID, Name string }

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer func() { _ = client.Close() }()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		return err
	}
	defer func() { _ = locker.Close() }()
	users, err := stampede.New[User](client, locker, stampede.WithPrefix("user:"), stampede.WithTTL(time.Minute))
	if err != nil {
		return err
	}
	defer func() { _ = users.Close() }()

	var callers sync.WaitGroup
	for range 100 {
		callers.Go(func() {
			if _, err := users.GetOrLoad(ctx, "42", queryUser); err != nil {
				log.Print(err)
			}
		})
	}
	callers.Wait()

	entry, err := users.GetOrLoad(ctx, "42", queryUser)
	if err != nil {
		return err
	}
	fmt.Printf("the next call returns %s (%s)\n", entry.Value.Name, entry.Source)
	return users.Invalidate(ctx, "42") // as you would after changing the user in the database
}

// queryUser is the loader. It stands for a slow database query.
func queryUser(_ context.Context, load *stampede.Load) (User, error) {
	fmt.Println("querying the database for user", load.Key)
	time.Sleep(200 * time.Millisecond)
	return User{ID: load.Key, Name: "Ada"}, nil
}
