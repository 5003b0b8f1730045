// Package peers compares this project with other locks: on the same nodes, in the same run.
//
// It contains the subjects for the harness of package benchmarks: redsync with its defaults and fail-fast, redislock,
// rueidislock and etcd's own lock on one node, and a bare fan-out of scripts, which is not a lock but the baseline for anything
// that asks a majority. Each is used as its documentation shows, with the same TTL; the About method of each lists the
// choices made. Program bench runs the suite.
//
// [NetworkSubjects] are measured with the servers at a distance. There redsync and redislock run on three configurations of
// go-redis: a large pool, AutoPipeline, and AutoPipeline in full duplex. [SetAndWait] is the baseline for a replicated group.
//
// [Caches] compares this project's cache in the same way: with go-redis/cache, with sturdyc, and with what users write
// around a lock (look, lock, look again, load), using redislock on the data server and redsync.
//
// [Queues] does so with this project's task queue, asynq and watermill-redisstream, over a bare loop of XREADGROUP and XACK
// as the baseline, and [Leaders] with its leader election, etcd's and a loop around redsync.
//
// It also shows that a lock of package redlock and one of redsync exclude each other, so that a fleet can migrate
// service by service, and how each behaves when servers and links fail: [RedsyncLock] and [RedislockLock] take part in
// runs of package chaos, and program chaos lets redlock-chaos test both. It is a separate module, so that no user of
// the lock downloads the libraries it is compared with.
//
// # Limits
//
// Locks on one node, redislock and etcd with one member, do not survive a failure of that node: they are here as a
// reference, not as equivalents. The baseline leaves out everything that makes a lock safe. rueidislock is measured on one
// node only: its majority is of keys behind one client, not of independent nodes.
package peers
