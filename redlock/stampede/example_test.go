package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// An HTTP handler in front of a slow database: a hundred concurrent requests for a user that is not cached cause one
// query.
//
// In all examples, REDIS_ADDR is the address of the server that stores the values, and REDLOCK_NODES holds the
// comma-separated addresses of the lock servers.
func Example() {
	type User struct{ Name string }

	locker, err := redlock.Open(context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	users, err := stampede.New[User](client, locker,
		stampede.WithTTL(time.Minute),
		stampede.WithNegativeTTL(5*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer users.Close()

	var queries atomic.Int64
	query := func(ctx context.Context, _ *stampede.Load) (User, error) { // the slow database
		queries.Add(1)
		select {
		case <-time.After(50 * time.Millisecond):
			return User{Name: "John Doe"}, nil
		case <-ctx.Done():
			return User{}, ctx.Err()
		}
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, err := users.GetOrLoad(r.Context(), "profile:"+r.PathValue("id"), query)
		switch {
		case errors.Is(err, stampede.ErrNotFound):
			http.Error(w, "no such user", http.StatusNotFound)
		case err != nil:
			http.Error(w, "try again later", http.StatusServiceUnavailable)
		default:
			_, _ = fmt.Fprintln(w, user.Value.Name)
		}
	})
	mux := http.NewServeMux()
	mux.Handle("GET /users/{id}", handler)

	var requests sync.WaitGroup
	var served atomic.Int64
	for range 100 {
		requests.Go(func() {
			answer := httptest.NewRecorder()
			mux.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/users/1234", http.NoBody))
			if answer.Code == http.StatusOK && answer.Body.String() == "John Doe\n" {
				served.Add(1)
			}
		})
	}
	requests.Wait()
	fmt.Println(served.Load(), "requests served by", queries.Load(), "query")
	// Output: 100 requests served by 1 query
}

// Invalidate a value after the database has changed.
func ExampleCache_Invalidate() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	names, err := stampede.New[string](client, locker, stampede.WithPrefix("name:")) // each type of value needs its own prefix
	if err != nil {
		log.Fatal(err)
	}
	defer names.Close()

	database := map[string]string{"42": "Ada"}
	query := func(_ context.Context, load *stampede.Load) (string, error) { return database[load.Key], nil }
	entry, err := names.GetOrLoad(ctx, "42", query)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(entry.Value)

	database["42"] = "Ada Lovelace"
	if err := names.Invalidate(ctx, "42"); err != nil {
		log.Fatal(err)
	}
	entry, err = names.GetOrLoad(ctx, "42", query)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(entry.Value)
	// Output:
	// Ada
	// Ada Lovelace
}

// Lock is for loads that do not fit into a function: the caller is told to LOAD or to WAIT, and then stores the value
// or reports the failure.
func ExampleCache_Lock() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	cache, err := stampede.New[string](client, locker, stampede.WithCodec(stampede.Raw[string]()))
	if err != nil {
		log.Fatal(err)
	}
	defer cache.Close()

	decision, claim, err := cache.Lock(ctx, "user:1234", 0)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("client 1:", decision)
	second, _, err := cache.Lock(ctx, "user:1234", 0)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("client 2:", second)

	if err := claim.Set(ctx, "John Doe, age 30", time.Minute); errors.Is(err, stampede.ErrFenced) {
		fmt.Println("not stored: the key was changed or invalidated meanwhile")
	} else if err != nil {
		log.Fatal(err)
	}
	got, found, err := cache.Get(ctx, "user:1234")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("client 2:", got.Value, found)
	// Output:
	// client 1: LOAD
	// client 2: WAIT
	// client 2: John Doe, age 30 true
}

// One query loads all missing values.
func ExampleCache_GetOrLoadMany() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	prices, err := stampede.New[int](client, locker)
	if err != nil {
		log.Fatal(err)
	}
	defer prices.Close()

	if err := prices.Put(ctx, "tea", 3, time.Minute); err != nil {
		log.Fatal(err)
	}
	got, err := prices.GetOrLoadMany(ctx, []string{"tea", "coffee", "milk"},
		func(_ context.Context, loads []*stampede.Load) (map[string]int, error) {
			fmt.Println("one query for", len(loads), "prices")
			return map[string]int{"coffee": 4, "milk": 1}, nil
		})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(got["tea"].Value, got["coffee"].Value, got["milk"].Value)
	// Output:
	// one query for 2 prices
	// 3 4 1
}
