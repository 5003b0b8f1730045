package redlock_test

import (
	"context"
	"log"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

// Lock on a server whose options a URL cannot express. Connect starts the quarantine of a new or restarted server, so that the
// first lock does not have to.
func ExampleNew() {
	ctx := context.Background()
	options := &redis.Options{Addr: "redis:6379", CredentialsProvider: func() (string, string) { return "payments-prod", "PASSWORD" }}

	locker, err := redlock.New([]*redis.Options{options})
	if err == nil {
		err = locker.Connect(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
}

// Lock on the primary of an existing client, which has one replica.
func ExampleNewWithClients() {
	ctx := context.Background()
	rdb := redis.NewClient(&redis.Options{Addr: "primary:6379"})

	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: rdb, Replicas: 1}})
	if err == nil {
		err = locker.Connect(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
}

// Lock on the primary that an existing Sentinel client finds.
func ExampleNewWithClients_sentinel() {
	ctx := context.Background()
	sentinel := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "m", SentinelAddrs: []string{"s1:26379", "s2:26379", "s3:26379"}})

	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: sentinel, Replicas: 2}})
	if err == nil {
		err = locker.Connect(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
}

// Lock on the shard of a Cluster that serves the hash tag "locks".
func ExampleNewWithClients_cluster() {
	ctx := context.Background()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"seed:6379", "seed2:6379", "seed3:6379"}})

	locker, err := redlock.NewWithClients([]redlock.Client{{Redis: cluster, Replicas: 1, Tag: "locks"}})
	if err == nil {
		err = locker.Connect(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
	defer locker.Close()
}
