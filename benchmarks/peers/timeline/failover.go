package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

const (
	replicas   = 2
	failoverAt = time.Second
)

// recordFailover sends SENTINEL FAILOVER while all servers are healthy. The first client asks for the lock once a replica
// is promoted, while the Sentinels still name the old primary. The second client asks once they name the new primary.
func recordFailover(ctx context.Context) (_ timeline.Recording, err error) {
	servers, err := topology.StartSentinel(ctx, topology.Config{Replicas: replicas})
	if err != nil {
		return timeline.Recording{}, err
	}
	defer func() { err = errors.Join(err, servers.Close()) }()
	to := target{
		url: fmt.Sprintf("redis+sentinel://%s?master_name=%s&replicas=%d&addr=%s",
			servers.Addrs()[0], topology.MasterName, replicas, strings.Join(servers.Addrs()[1:], "&addr=")),
		newClient: func() *redis.Client {
			return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: topology.MasterName, SentinelAddrs: servers.Addrs()})
		},
	}
	first, second := make(chan struct{}), make(chan struct{})
	failOver := func(r *recorder) error {
		defer close(second)
		sleep(ctx, failoverAt)
		err := promote(ctx, servers)
		r.note("", "", timeline.Promoted)
		close(first)
		if err == nil {
			_, err = servers.AwaitFailover(ctx, servers.Servers[0])
		}
		r.note("", "", timeline.Announced)
		return err
	}
	return record(ctx, to, failOver, role{timeline.First, first, work}, role{timeline.Second, second, work})
}

// promote starts a failover, and waits until one of the replicas has become a primary.
func promote(ctx context.Context, servers *topology.Sentinel) error {
	if err := servers.Failover(ctx); err != nil {
		return err
	}
	for sleep(ctx, time.Millisecond) {
		for _, replica := range servers.Servers[1:] {
			if role, err := replica.Admin().Info(ctx, "role"); err != nil || role == "master" {
				return err
			}
		}
	}
	return ctx.Err()
}
