package peers

import (
	"context"
	"errors"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	redsyncrueidis "github.com/go-redsync/redsync/v4/redis/rueidis"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidiscompat"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// redsyncOnRueidis returns redsync with its driver for the client library rueidis, which pipelines concurrent commands.
func redsyncOnRueidis() lock.Subject {
	return redsyncRueidisSubject{described{
		"redsync rueidis", "redsync v4 with WithFailFast; rueidis with PipelineMultiplex -1, which is one connection to each server",
	}}
}

type redsyncRueidisSubject struct{ described }

func (redsyncRueidisSubject) Fits(int) bool { return true }

func (redsyncRueidisSubject) Open(_ context.Context, site measure.Site) (lock.Client, error) {
	c := new(redsyncRueidisClient)
	var pools []redsyncredis.Pool
	for _, addr := range site.Addrs {
		client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}, PipelineMultiplex: -1, DisableCache: true})
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.opened = append(c.opened, client)
		pools = append(pools, redsyncrueidis.NewPool(rueidiscompat.NewAdapter(client)))
	}
	c.locks, c.options = redsync.New(pools...), []redsync.Option{redsync.WithExpiry(site.TTL), redsync.WithFailFast(true)}
	return c, nil
}

type redsyncRueidisClient struct {
	redsyncClient
	opened []rueidis.Client
}

func (c *redsyncRueidisClient) Close() error {
	for _, client := range c.opened {
		client.Close()
	}
	return nil
}
