package userspec_test

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	recipes "github.com/quorumlock/quorumlock/redlock/atomic"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A refusal makes a server answer the user "app" with errors, until the function that it returns is called.
type refusal func(admin *app) (end func())

func (a *app) send(command ...any) { testkit.Must(a, a.client.Do(a.ctx, command...).Err()) }

func (a *app) grantAll() {
	a.send(quorumtest.SetUser("app", "reset", "on", ">secret", "~*", "&*", "+@all")...)
}

func denying(rules ...any) refusal {
	return func(admin *app) func() {
		admin.send(append([]any{"ACL", "SETUSER", "app"}, rules...)...)
		admin.send("CLIENT", "KILL", "USER", "app")
		return admin.grantAll
	}
}

func configuring(name, value string) refusal {
	return func(admin *app) func() {
		admin.send("CONFIG", "SET", name, value)
		return func() { admin.send("CONFIG", "SET", name, "0") }
	}
}

var refusals = map[string]refusal{
	"wrong password":  denying("resetpass", ">other"),
	"keys denied":     denying("resetkeys"),
	"commands denied": denying("-@all"),
	"INFO denied":     denying("-info"),
	"ZRANGE denied":   denying("-zrange"),
	"Pub/Sub denied":  denying("-@pubsub"),
	"OOM":             configuring("maxmemory", "1"),
	"NOREPLICAS":      configuring("min-replicas-to-write", "1"),
	"NOSCRIPT":        func(admin *app) func() { return func() { admin.send("SCRIPT", "FLUSH") } },
	"READONLY": func(admin *app) func() {
		primary := newApp(admin.T, realServer(admin.T))
		primary.send("ACL", "SETUSER", "default", "-psync", "-sync") // so that the replica keeps its data
		host, port, _ := net.SplitHostPort(primary.client.Options().Addr)
		admin.send("REPLICAOF", host, port)
		return func() { admin.send("REPLICAOF", "NO", "ONE") }
	},
	"BUSY": func(admin *app) func() {
		admin.send("CONFIG", "SET", "lua-time-limit", "10")
		killer := admin.client.Conn()
		testkit.Must(admin, killer.Ping(admin.ctx).Err())
		script := redis.NewClient(&redis.Options{Addr: admin.client.Options().Addr, ReadTimeout: time.Minute, MaxRetries: -1})
		ended := admin.start(func(ctx context.Context) error {
			return errors.Join(script.Eval(ctx, "while true do end", nil).Err(), script.Close())
		})
		return func() {
			testkit.EventuallySucceeds(admin, "the script is killed", func() error { return killer.ScriptKill(admin.ctx).Err() })
			<-ended //nolint:errcheck // a script that is killed returns an error
			_ = killer.Close()
		}
	},
}

// A probe starts one use of the library, and calls worked whenever that has made progress.
type probe func(a *app, locker *redlock.Locker, worked func())

// repeat calls step until the test ends, each time with another key.
func (a *app) repeat(worked func(), step func(ctx context.Context, key string) error) {
	a.start(func(ctx context.Context) error {
		for i := 0; ctx.Err() == nil; i++ {
			if step(ctx, strconv.Itoa(i)) == nil {
				worked()
			}
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	})
}

var probes = map[string]probe{
	"lock": func(a *app, locker *redlock.Locker, worked func()) {
		a.repeat(worked, func(ctx context.Context, _ string) error { return locker.Do(ctx, "job", noWork) })
	},
	"election": func(a *app, locker *redlock.Locker, worked func()) {
		e := must(leader.New(locker, "role", leader.WithBackoff(100*time.Millisecond, time.Second)))
		a.start(func(ctx context.Context) error {
			return e.Run(ctx, func(context.Context, leader.Term) error { worked(); return nil })
		})
	},
	"cache": func(a *app, locker *redlock.Locker, worked func()) {
		c := must(stampede.New[string](a.client, locker, stampede.WithUnavailable(stampede.FailClosed), stampede.WithLocal(10, time.Second)))
		a.Cleanup(func() { _ = c.Close() })
		a.repeat(worked, func(ctx context.Context, key string) error { return errOf(c.Refresh(ctx, key, loadKey)) })
	},
	"delayed tasks": func(a *app, _ *redlock.Locker, worked func()) {
		a.consume(func(context.Context, taskqueue.Task[string]) error { worked(); return nil })
		a.repeat(func() {}, func(ctx context.Context, key string) error {
			return errOf(a.producer().Publish(ctx, key, taskqueue.Delay(time.Millisecond)))
		})
	},
	"schedule": func(a *app, locker *redlock.Locker, worked func()) {
		e := must(leader.New(locker, "maintainer", leader.WithBackoff(100*time.Millisecond, time.Second)))
		a.start(must(taskqueue.NewMaintainer(a.client, "ticks", e, taskqueue.WithCron("often", taskqueue.Every(200*time.Millisecond), time.Time.String))).Run)
		a.start(must(taskqueue.NewConsumer(a.client, "ticks", func(context.Context, taskqueue.Task[string]) error { worked(); return nil })).Run)
	},
	"atomic": func(a *app, _ *redlock.Locker, worked func()) {
		r := must(recipes.New(a.client))
		a.repeat(worked, func(ctx context.Context, key string) error { return errOf(r.Increment(ctx, "counter:"+key, 1)) })
	},
	"fence": func(a *app, _ *redlock.Locker, worked func()) {
		g := must(fence.NewRedis(a.client))
		a.repeat(worked, func(ctx context.Context, _ string) error { return g.Set(ctx, "fenced", 1, "value", 0) })
	},
	"gateway": func(a *app, locker *redlock.Locker, worked func()) {
		client := a.gateway(locker)
		a.repeat(worked, func(ctx context.Context, key string) error { return lockThrough(ctx, client, "gateway:"+key) })
	},
}

func errOf[T any](_ T, err error) error { return err }

func TestProveErrorReplies_EndNoLoop(t *testing.T) {
	noticetest.Capture(t)
	for name, refuse := range refusals {
		t.Run(name+"/at the start", func(t *testing.T) { t.Parallel(); outlast(t, refuse, true) })
		t.Run(name+"/later", func(t *testing.T) { t.Parallel(); outlast(t, refuse, false) })
	}
}

// outlast runs all probes through a refusal, after which each has to make progress again.
func outlast(t *testing.T, refuse refusal, atStart bool) {
	const ttl = 2 * time.Second
	addr := quorumtest.RedisServer(t, redisserver.Opened()).Addr()
	admin, user := newApp(t, &redis.Options{Addr: addr}), &redis.Options{Addr: addr, Username: "app", Password: "secret"}
	admin.grantAll()
	locker := must(redlock.New([]*redis.Options{user}, redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl)))
	t.Cleanup(func() { _ = locker.Close() })
	a, counts := newApp(t, user), make(map[string]*atomic.Int64)
	wantProgress := func() {
		for _, count := range counts {
			count.Store(0)
		}
		deadline := time.Now().Add(30 * time.Second)
		for name, count := range counts {
			for count.Load() < 2 && time.Now().Before(deadline) { // the first may be from before
				time.Sleep(20 * time.Millisecond)
			}
			if count.Load() < 2 {
				t.Errorf("%s makes no progress", name)
			}
		}
	}
	var end func()
	if atStart {
		end = refuse(admin)
	}
	for name, start := range probes {
		count := new(atomic.Int64)
		counts[name] = count
		start(a, locker, func() { count.Add(1) })
	}
	if !atStart {
		wantProgress()
		end = refuse(admin)
	}
	time.Sleep(2 * time.Second) // longer than the pause of any loop that is idle
	end()
	time.Sleep(500 * time.Millisecond) // for the work that was under way
	wantProgress()
}
