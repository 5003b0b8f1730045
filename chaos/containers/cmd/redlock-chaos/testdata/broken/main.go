// Command broken has the client programs that redlock-chaos must convict or advise. Its argument selects the program.
// Each of them runs jobs that consist of slow writes.
package main

import (
	"context"
	crand "crypto/rand"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
)

var (
	events = slog.New(slog.NewJSONHandler(os.Stdout, nil))
	ttl, _ = time.ParseDuration(os.Getenv("CHAOS_TTL_MS") + "ms")
	// readTimeout is that of the connections, or 0 for the default of go-redis.
	readTimeout time.Duration
)

const release = `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0`

func main() {
	job := map[string]func() func(context.Context, string) error{
		"setnx": setNX, "renewal": ignoredRenewal, "unfenced": unfenced, "defaults": defaults,
		"own-names": ownNames, "own-ttl": ownTTL, "one-copy": oneCopy, "seconds": seconds, "no-expiry": noExpiry,
		"blind-renewal": blindRenewal, "blind-release": blindRelease, "elapsed": ignoredElapsedTime,
	}[os.Args[1]]()
	names := strings.Split(os.Getenv("CHAOS_LOCKS"), ",")
	for {
		if err := job(context.Background(), names[rand.N(len(names))]); err != nil {
			log.Print(err)
		}
		time.Sleep(rand.N(100 * time.Millisecond))
	}
}

// setNX locks with plain SET NX. Its jobs take 0.5 to 1.5 s, which is less than the TTL.
func setNX() func(context.Context, string) error {
	server := connect()
	return func(ctx context.Context, name string) error {
		return withKey(ctx, server, name, func(string) bool {
			for range 5 + rand.N(10) {
				write(name)
			}
			return true
		})
	}
}

// ignoredRenewal renews its lock in the background. It stops if the server says that the lock is gone, but goes on if a
// renewal hangs or fails. Its jobs take 1.5 to 3.5 s.
func ignoredRenewal() func(context.Context, string) error {
	const renew = `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('PEXPIRE', KEYS[1], ARGV[2]) or 0`
	server := connect()
	return func(ctx context.Context, name string) error {
		return withKey(ctx, server, name, func(mine string) bool {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			go func() {
				for time.Sleep(ttl / 3); ctx.Err() == nil; time.Sleep(ttl / 3) {
					if held, err := server.Eval(ctx, renew, []string{name}, mine, ttl.Milliseconds()).Bool(); err == nil && !held {
						stop()
					}
				}
			}()
			for n := 15 + rand.N(20); n > 0 && ctx.Err() == nil; n-- {
				write(name)
			}
			return ctx.Err() == nil
		})
	}
}

// ownNames is setNX with a new lock for each job.
func ownNames() func(context.Context, string) error {
	job := setNX()
	return func(ctx context.Context, _ string) error { return job(ctx, fmt.Sprint("order:", rand.N(1_000_000))) }
}

// ownTTL is ignoredRenewal with a TTL of 30 s, which it does not log.
func ownTTL() func(context.Context, string) error {
	ttl = 30 * time.Second
	return ignoredRenewal()
}

// oneCopy is setNX in a service with one active copy.
func oneCopy() func(context.Context, string) error {
	if os.Getenv("CHAOS_CLIENT") != "c1" {
		time.Sleep(time.Hour)
	}
	return setNX()
}

// seconds is setNX, but passes the milliseconds of the TTL as seconds.
func seconds() func(context.Context, string) error {
	ttl *= 1000
	return setNX()
}

// noExpiry sets the key of the lock "report" with SETNX, and its TTL with a second command. Its jobs take 100 ms.
func noExpiry() func(context.Context, string) error {
	server := connect()
	return func(ctx context.Context, name string) error {
		mine, atOnce := crand.Text(), map[bool]time.Duration{false: ttl}[name == "report"]
		if won, err := server.SetNX(ctx, name, mine, atOnce).Result(); !won {
			return err
		}
		if err := server.PExpire(ctx, name, ttl).Err(); err != nil {
			return err
		}
		events.Info("lock", "event", "granted", "lock", name)
		write(name)
		events.Info("lock", "event", "released", "lock", name)
		return server.Eval(ctx, release, []string{name}, mine).Err()
	}
}

// blindRenewal renews its lock before each write, with a plain PEXPIRE that also extends another client's key.
func blindRenewal() func(context.Context, string) error {
	server := connect()
	return func(ctx context.Context, name string) error {
		return withKey(ctx, server, name, func(string) bool {
			for range 5 + rand.N(10) {
				if !server.PExpire(ctx, name, ttl).Val() {
					return false
				}
				events.Info("lock", "event", "renewed", "lock", name)
				time.Sleep(100 * time.Millisecond)
			}
			return true
		})
	}
}

// blindRelease stops at its deadline, but releases with a plain DEL that also deletes another client's key.
func blindRelease() func(context.Context, string) error {
	server := connect()
	return func(ctx context.Context, name string) error {
		deadline := time.Now().Add(ttl)
		if won, err := server.SetNX(ctx, name, crand.Text(), ttl).Result(); !won {
			return err
		}
		events.Info("lock", "event", "granted", "lock", name)
		time.Sleep(time.Second + rand.N(500*time.Millisecond))
		end := map[bool]string{true: "released", false: "lost"}[time.Now().Before(deadline)]
		events.Info("lock", "event", end, "lock", name)
		return server.Del(ctx, name).Err()
	}
}

// ignoredElapsedTime is setNX with a patient connection. Its jobs fit into the TTL only if the reply to SET comes at once.
func ignoredElapsedTime() func(context.Context, string) error {
	readTimeout = 5 * time.Second
	return setNX()
}

// unfenced uses quorumlock and checks its context before each write, but its storage accepts every write.
func unfenced() func(context.Context, string) error {
	locker := open(redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl))
	return func(ctx context.Context, name string) error {
		return locker.Do(ctx, name, func(ctx context.Context, _ *redlock.Lease) error {
			for n := 10 + rand.N(20); n > 0 && ctx.Err() == nil; n-- {
				write(name)
			}
			return ctx.Err()
		})
	}
}

// defaults opens quorumlock without setting MaxTTL. It writes nothing, so it is not broken.
func defaults() func(context.Context, string) error {
	locker := open()
	return func(ctx context.Context, name string) error {
		return locker.Do(ctx, name, func(context.Context, *redlock.Lease) error {
			time.Sleep(300 * time.Millisecond)
			return nil
		}, redlock.WithTTL(ttl))
	}
}

// write takes 100 ms, and takes effect shortly before its end.
func write(name string) {
	time.Sleep(80 * time.Millisecond)
	applied := time.Now()
	time.Sleep(20 * time.Millisecond)
	events.Info("lock", "event", "written", "lock", name, "applied_at", applied)
}

// withKey calls work if it can set the key. work reports whether it believes that it still has the lock.
func withKey(ctx context.Context, server redis.UniversalClient, name string, work func(mine string) bool) error {
	mine := crand.Text()
	if won, err := server.SetNX(ctx, name, mine, ttl).Result(); !won {
		return err
	}
	events.Info("lock", "event", "granted", "lock", name)
	end := map[bool]string{true: "released", false: "lost"}[work(mine)]
	events.Info("lock", "event", end, "lock", name)
	return server.Eval(ctx, release, []string{name}, mine).Err()
}

func connect() redis.UniversalClient {
	return redis.NewUniversalClient(&redis.UniversalOptions{
		Addrs:       strings.Split(os.Getenv("CHAOS_SERVERS"), ","),
		ReadTimeout: readTimeout,
		MasterName:  os.Getenv("CHAOS_MASTER_NAME"), IsClusterMode: os.Getenv("CHAOS_TOPOLOGY") == "cluster",
	})
}

func open(opts ...redlock.Option) *redlock.Locker {
	opts = append(opts, redlock.WithHooks(redlockhistory.Hooks(os.Stdout, "", redlock.Hooks{})))
	locker, err := redlock.Open(context.Background(), strings.Split(os.Getenv("CHAOS_NODES"), ","), opts...)
	if err != nil {
		log.Fatal(err)
	}
	return locker
}
