package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// A holder is paused. A has the lock and reads, and is then paused for longer than its lease. B gets the lock, reads
// and writes. Then A resumes, does not know that it has lost the lock, and writes.
//
// The tokens 33 and 34 stand for lease.Token() of the leases of A and B.
func Example() {
	type account struct{ balance int }
	const tokenOfA, tokenOfB = 33, 34

	// Without a guard, B's update is lost, and nobody gets an error.
	unfenced := account{balance: 100}
	readByA := unfenced.balance
	readByB := unfenced.balance
	unfenced.balance = readByB + 5
	unfenced.balance = readByA + 10
	fmt.Println("unfenced:", unfenced.balance)

	// With a guard, both present their tokens before each read and with each write.
	var (
		ctx    = context.Background()
		guard  = fence.NewMemory()
		fenced = account{balance: 100}
	)
	read := func(token uint64) (int, error) {
		if err := guard.Register(ctx, "account 42", token); err != nil {
			return 0, err
		}
		return fenced.balance, nil
	}
	write := func(token uint64, balance int) error {
		return guard.Write(ctx, "account 42", token, func(context.Context) error {
			fenced.balance = balance
			return nil
		})
	}
	readByA, err := read(tokenOfA)
	if err != nil {
		log.Fatal(err)
	}
	readByB, err = read(tokenOfB)
	if err != nil {
		log.Fatal(err)
	}
	if err := write(tokenOfB, readByB+5); err != nil {
		log.Fatal(err)
	}
	err = write(tokenOfA, readByA+10)
	fmt.Println("A is stale:", errors.Is(err, fence.ErrStale))
	fmt.Println(err)
	fmt.Println("fenced:", fenced.balance)
	// Output:
	// unfenced: 110
	// A is stale: true
	// fence: stale token: "account 42" has seen token 34, newer than 33: the lock has passed to another holder
	// fenced: 105
}

// Guard an HTTP server. Each path is a resource of its own.
func ExampleHandler() {
	store := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	byPath := func(r *http.Request) string { return r.URL.Path }
	server := httptest.NewServer(fence.Handler(fence.NewMemory(), byPath, store))
	defer server.Close()

	client := &http.Client{Transport: fence.Transport(nil)}
	defer client.CloseIdleConnections()
	for _, token := range []uint64{34, 33} { // from two leases
		ctx := fence.WithToken(context.Background(), token)
		request, err := http.NewRequestWithContext(ctx, http.MethodPut, server.URL+"/accounts/42", http.NoBody)
		if err != nil {
			log.Fatal(err)
		}
		response, err := client.Do(request)
		if err != nil {
			log.Fatal(err)
		}
		response.Body.Close()
		fmt.Println(response.Status)
		if stale, ok := errors.AsType[*fence.StaleError](fence.CheckResponse(response)); ok {
			fmt.Println("stop: the newest token is", stale.Newest)
		}
	}
	// Output:
	// 204 No Content
	// 412 Precondition Failed
	// stop: the newest token is 34
}

// Guard a Redis key: read it, and write what was computed from it. REDIS_ADDR is the address of the server with the data,
// and REDLOCK_NODES holds the comma-separated addresses of the lock servers.
func ExampleRedis() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	guard, err := fence.NewRedis(client)
	if err != nil {
		log.Fatal(err)
	}

	err = locker.Do(ctx, "guest-list", func(ctx context.Context, lease *redlock.Lease) error {
		guests, err := guard.Get(ctx, "guests", lease.Token())
		if err != nil && !errors.Is(err, redis.Nil) {
			return err
		}
		return guard.Set(ctx, "guests", lease.Token(), guests+"ada;", 0) // ErrStale if the lock has a newer holder
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(client.Get(ctx, "guests").Val())
	// Output: ada;
}

// Run your own Lua script only if the caller's token is not stale.
func ExampleRedis_Run() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	guard, err := fence.NewRedis(client)
	if err != nil {
		log.Fatal(err)
	}
	restock, err := fence.NewScript("return redis.call('INCRBY', KEYS[1], ARGV[1])")
	if err != nil {
		log.Fatal(err)
	}

	err = locker.Do(ctx, "stock", func(ctx context.Context, lease *redlock.Lease) error {
		stock, err := guard.Run(ctx, restock, "stock", lease.Token(), []string{"stock"}, 5).Int()
		if err != nil {
			return err
		}
		fmt.Println("in stock:", stock)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: in stock: 5
}

// Read and write a row in one transaction. No holder with an older token can write in between.
func ExampleTable_InTx() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL")) // also import a driver, such as github.com/jackc/pgx/v5/stdlib
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	guard, err := fence.NewTable(db, fence.PostgreSQL, "fence")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := db.ExecContext(ctx, guard.DDL()); err != nil {
		log.Fatal(err)
	}

	err = locker.Do(ctx, "account:42", func(ctx context.Context, lease *redlock.Lease) error {
		return guard.InTx(ctx, "account:42", lease.Token(), func(ctx context.Context, tx *sql.Tx) error {
			var balance int
			if err := tx.QueryRowContext(ctx, "SELECT balance FROM accounts WHERE id = 42").Scan(&balance); err != nil {
				return err
			}
			_, err := tx.ExecContext(ctx, "UPDATE accounts SET balance = $1 WHERE id = 42", balance+10)
			return err
		})
	})
	if err != nil {
		log.Fatal(err)
	}
}

// Guard the rows of a table that has the column "fence BIGINT NOT NULL DEFAULT 0". The check is a condition of the UPDATE.
func ExampleColumn() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL")) // also import a driver, such as github.com/jackc/pgx/v5/stdlib
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	guard, err := fence.NewColumn(fence.PostgreSQL, "accounts", "id", "fence")
	if err != nil {
		log.Fatal(err)
	}

	err = locker.Do(ctx, "account:42", func(ctx context.Context, lease *redlock.Lease) error {
		if err := guard.Register(ctx, db, 42, lease.Token()); err != nil {
			return err
		}
		var balance int
		if err := db.QueryRowContext(ctx, "SELECT balance FROM accounts WHERE id = 42").Scan(&balance); err != nil {
			return err
		}
		return guard.Update(ctx, db, 42, lease.Token(), fence.Values{"balance": balance + 10})
	})
	if err != nil {
		log.Fatal(err)
	}
}
