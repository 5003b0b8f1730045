package peers

import (
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks"
	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/redlock"
)

// Suite returns a suite with all the locks, caches, queues and elections that are compared.
func Suite() benchmarks.Suite {
	return benchmarks.Suite{Subjects: Subjects(), NetworkSubjects: NetworkSubjects(), Caches: Caches(), Queues: Queues(), Leaders: Leaders()}
}

// described has the methods with which every subject describes itself.
type described struct{ name, about string }

func (d described) Name() string  { return d.name }
func (d described) About() string { return d.about }

// Subjects returns this project's lock, which is the first one, and those with which it is compared.
func Subjects() []lock.Subject {
	ours := ownLock()
	return []lock.Subject{
		ours,
		lock.Redlock("redlock without token", "this project's lock with WithoutToken: leases have no fencing token", redlock.WithoutToken()),
		Redsync(false), Redsync(true), Redislock(), Rueidislock(), Etcd(), Floor(false), Floor(true), lock.WithWaiter(ours),
		loadOnly{redsyncOn(pipelinedClient)},
		loadOnly{redsyncOn(unorderedClient)},
		loadOnly{redsyncOn(duplexClient)},
		loadOnly{redsyncOnRueidis()},
		loadOnly{redislockOn(pipelinedClient)},
		loadOnly{redislockOn(unorderedClient)},
		loadOnly{redislockOn(duplexClient)},
	}
}

// NetworkSubjects returns this project's lock, and the others in each configuration that may be their fastest in the
// scenarios network and usage.
func NetworkSubjects() []lock.Subject {
	return []lock.Subject{
		ownLock(),
		redsyncOn(pooledClient), redsyncOn(pipelinedClient), redsyncOn(unorderedClient), redsyncOn(duplexClient), redsyncOnRueidis(),
		redislockOn(pooledClient), redislockOn(pipelinedClient), redislockOn(unorderedClient), redislockOn(duplexClient),
		Rueidislock(), SetAndWait(),
	}
}

func ownLock() lock.Subject {
	return lock.Redlock("redlock", "this project's lock with its defaults: renewal is on, and leases have fencing tokens")
}

// loadOnly limits a subject to the scenario load. Automatic pipelining changes throughput, but not how a lock waits or renews.
type loadOnly struct{ lock.Subject }

func (loadOnly) LoadOnly() {}

// clients are the Redis clients that an adapter has opened.
type clients []*redis.Client

// connect adds a client.
func (all *clients) connect(server *redis.Options) *redis.Client {
	client := redis.NewClient(server)
	*all = append(*all, client)
	return client
}

// Close closes all of them.
func (all *clients) Close() (err error) {
	for _, client := range *all {
		err = errors.Join(err, client.Close())
	}
	return err
}
