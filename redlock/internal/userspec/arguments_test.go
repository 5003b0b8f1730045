package userspec_test

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/atomic"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A request is an app that passes arguments from a reused buffer.
type request struct {
	*app
	usertest.Arguments
	// afterwards, if not nil, checks the behavior after the arguments have been overwritten.
	afterwards func()
}

// An argumentRow makes calls, and returns the results and objects that outlive them.
type argumentRow func(r *request) []any

func TestArguments_AreNotKept(t *testing.T) {
	server := realServer(t)
	for _, table := range argumentTables {
		for _, name := range namesOf(table) {
			t.Run(name, func(t *testing.T) {
				r := &request{app: newApp(t, &redis.Options{Addr: server.Addr}).emptied()}
				if kept := r.Reuse(table[name](r)); len(kept) > 0 {
					t.Errorf("the library still refers to the arguments %q", kept)
				}
				if r.afterwards != nil {
					r.afterwards()
				}
			})
		}
	}
}

func TestArguments_EveryEntryPointHasARow(t *testing.T) {
	rows := [][]string{withoutArgumentRow}
	for _, table := range argumentTables {
		rows = append(rows, namesOf(table))
	}
	wantRowsFor(t, usertest.TakesMemory, rows...)
}

var argumentTables = []map[string]argumentRow{lockArguments, cacheArguments, queueArguments, otherArguments}

var withoutArgumentRow = []string{
	"redlock.PermitName gateway.PlainText: like the functions of package strings, they may return their argument",
	"fence.Table.Register fence.Table.RegisterIn fence.Table.Write fence.Table.InTx fence.Table.Forget fence.Column.Register " +
		"fence.Column.Update fence.Column.Judge: they need a database, have no state, and get their StaleError from fence.Check",
	"taskqueue.Dedupe taskqueue.Unique taskqueue.UniqueUntilStarted taskqueue.OneAtATime taskqueue.Header: options of one call; " +
		"see the row of Publish",
}

// holds checks afterwards that a lease is still the lock on name.
func (r *request) holds(name string, lease *redlock.Lease) []any {
	r.afterwards = func() {
		if err := lease.ExtendFor(r.ctx, time.Second); err != nil || lease.Name() != name {
			r.Errorf("the lease is on %q, and ExtendFor = %v, want %q and nil", lease.Name(), err, name)
		}
	}
	return all(lease)
}

func (r *request) opened(locker *redlock.Locker, err error) []any {
	testkit.Must(r, err)
	r.Cleanup(func() { _ = locker.Close() })
	return all(locker)
}

var lockArguments = map[string]argumentRow{
	"redlock.Locker.Acquire redlock.WithHolder": func(r *request) []any {
		opts := usertest.Slice[redlock.AcquireOption](&r.Arguments, redlock.WithHolder(r.String("me")))
		return r.holds("job", must(r.locker.Acquire(r.ctx, r.String("job"), opts...)))
	},
	"redlock.Locker.Acquire: shared": func(r *request) []any {
		return r.holds("job", must(r.locker.Acquire(r.ctx, r.String("job"), redlock.WithShared())))
	},
	"redlock.Locker.Acquire: permit": func(r *request) []any {
		return all(must(r.locker.Acquire(r.ctx, r.String("job"), redlock.WithPermits(3))))
	},
	"redlock.Locker.Acquire: permit in a namespace": func(r *request) []any {
		return all(must(r.locker.Elsewhere(redlock.WithNamespace("shop")).Acquire(r.ctx, r.String("job"), redlock.WithPermits(3))))
	},
	"redlock.Locker.Acquire: gives up while another call waits": func(r *request) []any {
		release := r.locker.HoldElsewhere("job")
		ctx, giveUp := context.WithCancel(r.ctx)
		var second <-chan error
		go func() {
			defer giveUp()
			testkit.Eventually(r, "the first call waits", func() bool { return r.locker.Stats().Waiting == 1 })
			second = r.start(func(ctx context.Context) error {
				return r.locker.Do(ctx, "job", noWork, redlock.WithMaxWait(time.Minute))
			})
			testkit.Eventually(r, "both calls wait", func() bool { return r.locker.Stats().Waiting == 2 })
		}()
		r.afterwards = func() {
			release()
			testkit.Must(r, <-second)
		}
		return all(r.locker.Acquire(ctx, r.String("job")))
	},
	"redlock.Locker.TryAcquire": func(r *request) []any { return r.holds("job", must(r.locker.TryAcquire(r.ctx, r.String("job")))) },
	"redlock.Locker.TryAcquire: held, with a hook that keeps its event": func(r *request) []any {
		r.locker.HoldElsewhere("job")
		event := new(redlock.HeldEvent)
		locker := r.locker.Elsewhere(redlock.WithHooks(redlock.Hooks{Held: func(e redlock.HeldEvent) { *event = e }}))
		return append(all(locker.TryAcquire(r.ctx, r.String("job"))), event)
	},
	"redlock.Locker.TryDo: split votes, until the wait is over": func(r *request) []any {
		for _, node := range r.locker.Nodes() {
			node.Put("job", "a competitor on "+node.Name(), time.Minute)
		}
		return all(r.locker.TryDo(r.ctx, r.String("job"), noWork, redlock.WithMaxWait(time.Millisecond)))
	},
	"redlock.Locker.TryAcquire: no quorum": func(r *request) []any {
		r.locker.StopNodes(2)
		return all(r.locker.TryAcquire(r.ctx, r.String("job")))
	},
	"redlock.Locker.AcquireUnlessHeld": func(r *request) []any {
		return r.holds("job", must(r.locker.AcquireUnlessHeld(r.ctx, r.String("job"))))
	},
	"redlock.Locker.Do redlock.Locker.TryDo: with a hold": func(r *request) []any {
		hold := redlock.WithRenewedHold(time.Hour)
		return all(r.locker.Do(r.ctx, r.String("a"), noWork, hold), r.locker.TryDo(r.ctx, r.String("b"), noWork, hold))
	},
	"redlock.Locker.AcquireAll redlock.Leases.Of": func(r *request) []any {
		leases := must(r.locker.AcquireAll(r.ctx, r.Strings("a", "b")))
		return append(r.holds("b", leases.Of(r.String("b"))), leases)
	},
	"redlock.Locker.TryAcquireAll redlock.Locker.DoAll: held": func(r *request) []any {
		r.locker.HoldElsewhere("b")
		return append(all(r.locker.TryAcquireAll(r.ctx, r.Strings("a", "b"))),
			r.locker.DoAll(r.ctx, r.Strings("b", "c"), noWorkOnAll, redlock.WithMaxWait(time.Millisecond)))
	},
	"redlock.Locker.Resume": func(r *request) []any {
		return r.holds("job", must(r.locker.Resume(r.ctx, r.String(must(must(r.locker.Acquire(r.ctx, "job")).Detach())))))
	},
	"redlock.Locker.ConfirmTicket": func(r *request) []any {
		return all(r.locker.ConfirmTicket(r.ctx, r.String(must(r.locker.Acquire(r.ctx, "job")).Ticket())))
	},
	"redlock.Locker.Recover": func(r *request) []any {
		must(must(r.locker.Acquire(r.ctx, "job", redlock.WithHolder("me"))).Detach())
		return r.holds("job", must(r.locker.Recover(r.ctx, r.String("job"), redlock.WithHolder(r.String("me")))))
	},
	"redlock.Locker.FindTicket redlock.Locker.Recover: held by another": func(r *request) []any {
		r.locker.HoldElsewhere("job")
		return append(all(r.locker.FindTicket(r.ctx, r.String("job"), r.String("me"))),
			all(r.locker.Recover(r.ctx, r.String("job"), redlock.WithHolder("me"))))
	},
	"redlock.Locker.FindTicket: no quorum": func(r *request) []any {
		r.locker.StopNodes(2)
		return all(r.locker.FindTicket(r.ctx, r.String("job"), r.String("me")))
	},
	"redlock.Locker.Status":       func(r *request) []any { return all(r.locker.Status(r.ctx, r.String("job"))) },
	"redlock.Locker.EvictReaders": func(r *request) []any { return all(r.locker.EvictReaders(r.ctx, r.String("job"))) },
	"redlock.IsOwnValue":          func(r *request) []any { return all(redlock.IsOwnValue(r.String("value"))) },
	"redlock.WithCheckName": func(r *request) []any {
		return all(r.locker.Check(r.ctx, redlock.WithCheckName(r.String("job")), redlock.WithCheckTime(0)))
	},
	"redlock.NewWithNodes redlock.WithNamespace": func(r *request) []any {
		nodes := usertest.Slice(&r.Arguments, memnode.Cluster(1, clock.System())...)
		return r.opened(redlock.NewWithNodes(nodes, redlock.WithNamespace(r.String("shop")), redlock.WithHolder(r.String("me"))))
	},
	"redlock.Open": func(r *request) []any {
		return r.opened(redlock.Open(r.ctx, r.Strings("redis://default:secret@"+r.client.Options().Addr+"?client_name=shop")))
	},
	"redlock.New": func(r *request) []any { return r.opened(redlock.New(usertest.Slice(&r.Arguments, r.client.Options()))) },
	"redlock.NewWithClients": func(r *request) []any {
		cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{r.client.Options().Addr}})
		r.Cleanup(func() { _ = cluster.Close() })
		return r.opened(redlock.NewWithClients(usertest.Slice(&r.Arguments, redlock.Client{Redis: cluster, Replicas: 1, Tag: r.String("locks")})))
	},
}

// slowLoad returns a cache, and a channel for loaders to wait for. Afterwards it lets them go on, and checks the value of "key".
func (r *request) slowLoad(opts ...stampede.Option) (*stampede.Cache[string], <-chan struct{}) {
	c, proceed := r.cache(opts...), make(chan struct{})
	r.afterwards = func() {
		close(proceed)
		testkit.Eventually(r, "the key has its own value", func() bool {
			entry, _, _ := c.Get(r.ctx, "key")
			return entry.Value == "value of key"
		})
	}
	return c, proceed
}

// abandon makes a call that gives up as soon as its loader runs.
func (r *request) abandon(call func(ctx context.Context, c *stampede.Cache[string], wait func()) []any) []any {
	c, proceed := r.slowLoad()
	ctx, giveUp := context.WithCancel(r.ctx)
	defer giveUp()
	return call(ctx, c, func() { giveUp(); <-proceed })
}

func loadKeyAfter(wait func()) stampede.Loader[string] {
	return func(ctx context.Context, l *stampede.Load) (string, error) {
		wait()
		return loadKey(ctx, l)
	}
}

func loadKeysAfter(wait func()) stampede.BatchLoader[string] {
	return func(ctx context.Context, loads []*stampede.Load) (map[string]string, error) {
		wait()
		return loadKeys(ctx, loads)
	}
}

var cacheArguments = map[string]argumentRow{
	"stampede.Cache.GetOrLoad: gives up": func(r *request) []any {
		return r.abandon(func(ctx context.Context, c *stampede.Cache[string], wait func()) []any {
			return all(c.GetOrLoad(ctx, r.String("key"), loadKeyAfter(wait)))
		})
	},
	"stampede.Cache.Refresh: gives up": func(r *request) []any {
		return r.abandon(func(ctx context.Context, c *stampede.Cache[string], wait func()) []any {
			return all(c.Refresh(ctx, r.String("key"), loadKeyAfter(wait)))
		})
	},
	"stampede.Cache.GetOrLoadMany: gives up": func(r *request) []any {
		return r.abandon(func(ctx context.Context, c *stampede.Cache[string], wait func()) []any {
			return all(c.GetOrLoadMany(ctx, r.Strings("key", "other"), loadKeysAfter(wait)))
		})
	},
	"stampede.Cache.GetOrLoad: refresh in the background": func(r *request) []any {
		c, proceed := r.slowLoad(stampede.WithStale(time.Minute))
		testkit.Must(r, c.Put(r.ctx, "key", "old", time.Millisecond))
		time.Sleep(5 * time.Millisecond)
		return all(c.GetOrLoad(r.ctx, r.String("key"), loadKeyAfter(func() { <-proceed })))
	},
	"stampede.Cache.GetOrLoad: the load fails": func(r *request) []any {
		return all(r.cache().GetOrLoad(r.ctx, r.String("key"), func(context.Context, *stampede.Load) (string, error) { return "", io.EOF }))
	},
	"stampede.Cache.GetOrLoadMany": func(r *request) []any { return all(r.cache().GetOrLoadMany(r.ctx, r.Strings("a", "b"), loadKeys)) },
	"stampede.Cache.Get stampede.Cache.GetOrLoad: hits, with a hook that keeps its events": func(r *request) []any {
		events := new([]stampede.HitEvent)
		c := r.cache(stampede.WithLocal(10, time.Minute), stampede.WithHooks(stampede.Hooks{
			Hit: func(e stampede.HitEvent) { *events = append(*events, e) },
		}))
		testkit.Must(r, c.Put(r.ctx, "key", "value", 0))
		testkit.Eventually(r, "a hit comes from memory", func() bool {
			_, _, _ = c.Get(r.ctx, r.String("key"))
			must(c.GetOrLoad(r.ctx, r.String("key"), loadKey))
			return (*events)[len(*events)-1].Local
		})
		return all(events)
	},
	"stampede.Cache.Lock": func(r *request) []any {
		c := r.cache(stampede.WithLocal(10, time.Minute))
		_, claim, err := c.Lock(r.ctx, r.String("key"), 0)
		testkit.Must(r, err)
		r.afterwards = func() {
			if err := claim.Set(r.ctx, "value", 0); err != nil || claim.Key() != "key" {
				r.Errorf("the claim is on %q, and Set = %v", claim.Key(), err)
			}
		}
		return all(claim)
	},
	"stampede.Cache.Put stampede.Cache.PutFor stampede.Cache.Invalidate": func(r *request) []any {
		event := new(stampede.FencedEvent)
		c := r.cache(stampede.WithLocal(10, time.Minute), stampede.WithCodec(stampede.Raw[string]()),
			stampede.WithHooks(stampede.Hooks{Fenced: func(e stampede.FencedEvent) { *event = e }}))
		return all(c.Put(r.ctx, r.String("a"), r.String("value"), 0), c.PutFor(r.ctx, r.String("b"), r.String("value"), 0, 1),
			c.Invalidate(r.ctx, r.String("c")), event)
	},
	"stampede.WithPrefix": func(r *request) []any { return all(r.cache(stampede.WithPrefix(r.String("users:")))) },
}

// delivered returns an attempt whose strings come from the buffer.
func (r *request) delivered() taskqueue.Attempt {
	id := must(r.queue().Publish(r.ctx, "s", "payload"))
	must(r.queue().Consume(r.ctx, taskqueue.ConsumeArgs{Stream: "s", Group: "g", Consumer: "c", Count: 1}))
	return taskqueue.Attempt{Stream: r.String("s"), Group: r.String("g"), Consumer: r.String("c"), ID: r.String(id), Deliveries: 1}
}

var queueArguments = map[string]argumentRow{
	"taskqueue.NewProducer taskqueue.WithPrefix taskqueue.WithKind": func(r *request) []any {
		return all(must(taskqueue.NewProducer[string](r.client, r.String("q"), taskqueue.WithPrefix(r.String("p:")), taskqueue.WithKind(r.String("k")))))
	},
	"taskqueue.NewConsumer taskqueue.WithGroup taskqueue.WithName taskqueue.HandleKind": func(r *request) []any {
		return all(must(taskqueue.NewConsumer(r.client, r.String("q"), noTask, taskqueue.WithPrefix(r.String("p:")),
			taskqueue.WithGroup(r.String("g")), taskqueue.WithName(r.String("n")), taskqueue.HandleKind(r.String("k"), noTask))))
	},
	"taskqueue.NewMaintainer taskqueue.WithCron taskqueue.WithCronKind taskqueue.Cron": func(r *request) []any {
		return all(must(taskqueue.NewMaintainer(r.client, r.String("q"), r.elector(), taskqueue.WithCronKind(r.String("daily"), r.String("k")),
			taskqueue.WithCron(r.String("daily"), must(taskqueue.Cron(r.String("0 3 * * *"), time.UTC)), time.Time.String))))
	},
	"taskqueue.NewInspector": func(r *request) []any { return all(must(taskqueue.NewInspector(r.client, r.String("q")))) },
	"taskqueue.Producer.Publish taskqueue.Producer.PublishMany": func(r *request) []any {
		p := r.producer()
		return all(p, must(p.PublishMany(r.ctx, r.Strings("a", "b"))), must(p.Publish(r.ctx, "c", taskqueue.UniqueUntilStarted(r.String("v")))),
			must(p.Publish(r.ctx, r.String("d"), taskqueue.Dedupe(r.String("d"), time.Minute), taskqueue.Header(r.String("h"), r.String("v")))),
			must(p.Publish(r.ctx, "e", taskqueue.Unique(r.String("u")), taskqueue.OneAtATime(r.String("o")))))
	},
	"taskqueue.Inspector.CreateGroup taskqueue.Inspector.Consumers taskqueue.Inspector.Running taskqueue.Inspector.Waiting " +
		"taskqueue.Inspector.Find taskqueue.Inspector.Cancel": func(r *request) []any {
		i := r.inspector()
		must(i.CreateGroup(r.ctx, r.String("g"), taskqueue.GroupStart(r.String("0"))))
		ids := must(r.producer().PublishMany(r.ctx, []string{"running", "waiting"}))
		must(r.queue().Consume(r.ctx, taskqueue.ConsumeArgs{Stream: stream, Group: "g", Consumer: "c", Count: 1}))
		return all(i, must(i.Consumers(r.ctx, r.String("g"))), must(i.Running(r.ctx, r.String("g"), 1)), must(i.Waiting(r.ctx, r.String("g"), 1)),
			all(i.Find(r.ctx, r.String(ids[0]))), must(i.Cancel(r.ctx, r.String(ids[1]))))
	},
	"taskqueue.Inspector.Dead taskqueue.Inspector.NewestDead taskqueue.Inspector.Purge taskqueue.Inspector.PurgeAll " +
		"taskqueue.Inspector.Requeue taskqueue.Inspector.RequeueAll": func(r *request) []any {
		i := r.inspector()
		return all(i, must(i.Dead(r.ctx, r.String("1-1"), 1)), must(i.NewestDead(r.ctx, r.String("1-1"), 1)),
			must(i.Purge(r.ctx, r.Strings("1-1")...)), must(i.PurgeAll(r.ctx, r.String("skip"))),
			must(i.Requeue(r.ctx, r.Strings("1-1")...)), must(i.RequeueAll(r.ctx, r.String("skip"))))
	},
	"taskqueue.Queue.Publish taskqueue.Queue.Consume taskqueue.Queue.Ack": func(r *request) []any {
		q := r.queue()
		id := must(q.Publish(r.ctx, r.String("s"), r.String("payload")))
		return all(q, must(q.Consume(r.ctx, taskqueue.ConsumeArgs{Stream: r.String("s"), Group: r.String("g"), Consumer: r.String("c"), Count: 1})),
			must(q.Ack(r.ctx, r.String("s"), r.String("g"), r.Strings(id)...)))
	},
	"taskqueue.Queue.Reclaim": func(r *request) []any {
		a := r.delivered()
		time.Sleep(5 * time.Millisecond)
		return all(must(r.queue().Reclaim(r.ctx, taskqueue.ReclaimArgs{
			Stream: a.Stream, Group: a.Group, Consumer: r.String("other"), DeadStream: r.String("dead"),
			Visibility: time.Millisecond, Count: 1, MaxDeliveries: 5,
		})))
	},
	"taskqueue.Queue.Extend taskqueue.Queue.Finish taskqueue.Queue.Release taskqueue.Queue.Fail taskqueue.Queue.Retry": func(r *request) []any {
		q, a := r.queue(), r.delivered()
		return all(q, q.Extend(r.ctx, a), q.Finish(r.ctx, a), q.Release(r.ctx, a),
			all(q.Fail(r.ctx, a, taskqueue.Failure{RetryStream: a.Stream, DeadStream: r.String("dead"), Err: r.String("why")})),
			all(q.Retry(r.ctx, taskqueue.RetryArgs{Stream: a.Stream, ID: a.ID, RetryStream: a.Stream, DeadStream: r.String("dead")})))
	},
}

// stream is the key of the tasks of the queue "q".
const stream = "tq:{q}:tasks"

var otherArguments = map[string]argumentRow{
	"leader.New":  func(r *request) []any { return all(must(leader.New(r.locker.Locker, r.String("role")))) },
	"leader.Idle": func(r *request) []any { return all(leader.Idle(canceled(), leader.Term{Role: r.String("role")})) },
	"fence.Memory.Register fence.Memory.Write fence.Memory.Forget": func(r *request) []any {
		m := fence.NewMemory()
		m.Forget(r.String("a"))
		r.afterwards = func() {
			if err := m.Register(r.ctx, "a", 5); !errors.Is(err, fence.ErrStale) {
				r.Errorf("Register with an old token = %v, want ErrStale", err)
			}
		}
		return all(m.Write(r.ctx, r.String("a"), 10, noWrite), m.Register(r.ctx, r.String("a"), 9))
	},
	"fence.Handler": func(r *request) []any {
		h := fence.Handler(fence.NewMemory(), func(*http.Request) string { return r.String("a") }, http.NotFoundHandler())
		write := httptest.NewRequest(http.MethodPut, "/", http.NoBody)
		testkit.Must(r, fence.SetToken(write, 1))
		h.ServeHTTP(httptest.NewRecorder(), write)
		return all(h)
	},
	"fence.Check fence.ParseToken fence.FromRedis": func(r *request) []any {
		return all(fence.Check(r.String("a"), 1, 2), all(fence.ParseToken(r.String("x"))), fence.FromRedis(r.String("a"), 1, io.EOF))
	},
	"fence.Redis.Set fence.Redis.Register fence.Redis.Get fence.Redis.Key fence.Redis.Forget": func(r *request) []any {
		g := must(fence.NewRedis(r.client))
		return all(g, g.Set(r.ctx, r.String("a"), 10, r.String("value"), 0), g.Register(r.ctx, r.String("a"), 9),
			must(g.Get(r.ctx, r.String("a"), 10)), must(g.Key(r.String("a"))), g.Forget(r.ctx, r.String("a")))
	},
	"fence.NewScript fence.Redis.Run": func(r *request) []any {
		script := must(fence.NewScript(r.String("return ARGV[1]")))
		// The redis.Cmd has the arguments, like that of every command of go-redis.
		return all(script, must(must(fence.NewRedis(r.client)).Run(r.ctx, script, r.String("a"), 1, r.Strings("a"), r.String("v")).Text()))
	},
	"fence.NewTable fence.NewColumn": func(r *request) []any {
		return all(must(fence.NewTable(new(sql.DB), fence.PostgreSQL, r.String("fence"))),
			must(fence.NewColumn(fence.PostgreSQL, r.String("accounts"), r.String("id"), r.String("token"))))
	},
	"atomic.Recipes.Hit atomic.Recipes.Increment: over the limit": func(r *request) []any {
		a := must(atomic.New(r.client))
		return all(a, must(a.Hit(r.ctx, r.String("h"), 1, time.Minute)), all(a.Hit(r.ctx, r.String("h"), 1, time.Minute)),
			must(a.Increment(r.ctx, r.String("i"), 1)), all(a.Increment(r.ctx, r.String("i"), 1)))
	},
	"atomic.Recipes.PushUnique: also on a key of another type": func(r *request) []any {
		a := must(atomic.New(r.client))
		testkit.Must(r, r.client.Set(r.ctx, "text", "x", 0).Err())
		return all(a, must(a.PushUnique(r.ctx, r.String("list"), r.String("x"))), all(a.PushUnique(r.ctx, r.String("text"), r.String("x"))))
	},
	"atomic.Recipes.Reserve: also a conflict and a shortage": func(r *request) []any {
		a := must(atomic.New(r.client))
		testkit.Must(r, r.client.Set(r.ctx, "stock", 2, 0).Err())
		reserve := func(id string, quantity int64) []any {
			return all(a.Reserve(r.ctx, atomic.Order{Stock: r.String("stock"), Log: r.String("log"), ID: r.String(id), Quantity: quantity}))
		}
		return all(a, reserve("a", 1), reserve("a", 2), reserve("b", 5))
	},
	"gateway.WithBuild gateway.HashPassword": func(r *request) []any {
		g := must(gateway.New(r.locker.Locker, r.client, gateway.WithBuild(r.String("v1"), r.String("test"))))
		r.Cleanup(func() { _ = g.Close() })
		return all(g, all(gateway.HashPassword(r.String("a password that is long enough"))))
	},
	"redlockhistory.Hooks": func(r *request) []any {
		return all(redlockhistory.Hooks(io.Discard, r.String("client"), redlock.Hooks{}))
	},
}

func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
