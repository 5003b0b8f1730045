package redlockprom_test

import (
	"context"
	"log"
	"log/slog"
	"net/http"
	"os"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Serve the metrics of a Locker, and also log its events. REDLOCK_NODES holds the comma-separated addresses of the lock
// servers.
func Example() {
	open := func(ctx context.Context, nodes []string) (*redlock.Locker, error) {
		metrics := redlockprom.New()
		prometheus.MustRegister(metrics)
		locker, err := redlock.Open(ctx, nodes, redlock.WithHooks(metrics.LockHooks(redlock.LogHooks(slog.Default()))))
		if err != nil {
			return nil, err
		}
		metrics.AddLocker(locker)
		return locker, nil
	}
	locker, err := open(context.Background(), strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()

	http.Handle("/metrics", promhttp.Handler())
	log.Print(http.ListenAndServe("localhost:2112", nil))
}

// Export the hits, loads and errors of a cache. REDIS_ADDR is the address of the server that stores the values.
func ExampleMetrics_CacheHooks() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()

	metrics := redlockprom.New()
	prometheus.MustRegister(metrics)
	prices, err := stampede.New[int](client, locker, stampede.WithHooks(metrics.CacheHooks("prices", stampede.Hooks{})))
	if err != nil {
		log.Fatal(err)
	}
	defer prices.Close()
}

// Export the work of a consumer, and the length of its queue. REDIS_ADDR is the address of the queue's server.
func ExampleMetrics_TaskHooks() {
	client := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer client.Close()
	metrics := redlockprom.New()
	prometheus.MustRegister(metrics)

	inspector, err := taskqueue.NewInspector(client, "mail")
	if err != nil {
		log.Fatal(err)
	}
	metrics.AddQueue("mail", inspector)

	send := func(context.Context, taskqueue.Task[string]) error { return nil }
	consumer, err := taskqueue.NewConsumer(client, "mail", send, taskqueue.WithHooks(metrics.TaskHooks("mail", taskqueue.Hooks{})))
	if err != nil {
		log.Fatal(err)
	}
	log.Print(consumer.Run(context.Background()))
}

// Export whether this process is the leader.
func ExampleMetrics_AddElector() {
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("REDLOCK_NODES"), ","))
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
	elector, err := leader.New(locker, "billing")
	if err != nil {
		log.Fatal(err)
	}
	defer elector.Close()

	metrics := redlockprom.New()
	prometheus.MustRegister(metrics)
	metrics.AddElector(elector)
	log.Print(elector.Run(ctx, leader.Idle))
}
