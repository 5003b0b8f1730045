package userspec_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A bug is a callback that commits a fault at its first call. As an io.Writer, it is the output of a logger.
type bug struct {
	fault usertest.Fault
	// always repeats the fault at every call.
	always bool
	calls  atomic.Int64
	// struck is closed at the first call.
	struck chan struct{}
	log    *noticetest.Log
}

func newBug(t *testing.T, fault usertest.Fault) *bug {
	return &bug{fault: fault, struck: make(chan struct{}), log: noticetest.Capture(t)}
}

func (b *bug) call() error {
	if b.calls.Add(1) == 1 {
		close(b.struck)
	} else if !b.always {
		return nil
	}
	return b.fault.Commit()
}

func (b *bug) Write(p []byte) (int, error) { return len(p), b.call() }

func (b *bug) logger() *slog.Logger { return slog.New(slog.NewTextHandler(b, nil)) }

// hook returns a struct of hooks in which the named one is the bug.
func hook[Hooks any](b *bug, name string) (hooks Hooks) {
	field := reflect.ValueOf(&hooks).Elem().FieldByName(name)
	field.Set(reflect.MakeFunc(field.Type(), func([]reflect.Value) []reflect.Value {
		_ = b.call()
		return nil
	}))
	return hooks
}

// A codec calls a bug in one of its methods.
type codec struct{ marshal, unmarshal *bug }

func (c codec) Marshal(value string) ([]byte, error) {
	if c.marshal == nil {
		return []byte(value), nil
	}
	return []byte(value), c.marshal.call()
}

func (c codec) Unmarshal(data []byte) (string, error) {
	if c.unmarshal == nil {
		return string(data), nil
	}
	return string(data), c.unmarshal.call()
}

// wantLogged checks that the library has contained the bug.
func (b *bug) wantLogged(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, "the log has the stack of the fault", func() bool { return usertest.HasStack(b.log.String()) })
}

// wantReaches checks that the bug's fault reaches the caller of f.
func (b *bug) wantReaches(t *testing.T, f func()) {
	t.Helper()
	if returned, panicked := usertest.Survive(f); returned || b.fault.Name == usertest.Panic.Name && panicked != usertest.PanicValue {
		t.Errorf("returned = %t, and the panic is %v, want the fault to reach the caller", returned, panicked)
	}
}

// A callbackRow provokes a bug, and checks that the library goes on.
type callbackRow struct {
	faults []usertest.Fault
	run    func(t *testing.T, b *bug)
}

func eachFault(t *testing.T, table map[string]callbackRow, within func(*testing.T, func(*testing.T))) {
	for _, name := range namesOf(table) {
		for _, fault := range table[name].faults {
			t.Run(name+"/"+fault.Name, func(t *testing.T) {
				within(t, func(t *testing.T) { table[name].run(t, newBug(t, fault)) })
			})
		}
	}
}

func inRealTime(t *testing.T, test func(*testing.T)) { test(t) }

func TestCallbacks_OfLockAndElectionFailOneCall(t *testing.T) {
	eachFault(t, lockCallbacks(), synctest.Test)
}

func TestCallbacks_OfQueueAndGatewayFailOneCall(t *testing.T) {
	eachFault(t, serverCallbacks(realServer(t).Addr), inRealTime)
}

func TestCallbacks_EveryEntryPointHasARow(t *testing.T) {
	wantRowsFor(t, usertest.TakesCode, namesOf(lockCallbacks()), namesOf(serverCallbacks("")), namesOf(cacheCallbacks), []string{
		"fence.Handler fence.RegisterHandler fence.Table.Write fence.Table.InTx: fencetest.Conformance panics in the writes of every guard",
		"fence.FromRedis taskqueue.Skip taskqueue.RetryAfter: they hold nothing while they use the error",
		"taskqueue.WithCron: the function and the Schedule run for the caller of Lead; see TestLead_PassesPanicOfScheduleToItsCaller",
	})
}

func TestCallbacks_EveryHookHasARow(t *testing.T) {
	rows := slices.Concat(namesOf(lockCallbacks()), namesOf(serverCallbacks("")), namesOf(cacheCallbacks))
	for _, hooks := range []reflect.Type{reflect.TypeFor[redlock.Hooks](), reflect.TypeFor[stampede.Hooks](), reflect.TypeFor[taskqueue.Hooks]()} {
		for field := range hooks.Fields() {
			want := strings.TrimSuffix(hooks.String(), "Hooks") + "WithHooks: " + field.Name
			if field.IsExported() && !slices.Contains(rows, want) {
				t.Errorf("add the row %q", want)
			}
		}
	}
}

// wantFree checks that another process gets the named lock at once.
func (a *app) wantFree(name string) {
	a.Helper()
	if err := a.locker.Elsewhere().Do(a.ctx, name, noWork, redlock.WithMaxWait(time.Millisecond)); err != nil {
		a.Errorf("%q is not free: %v", name, err)
	}
}

// callerEvents provokes the hooks that run in the caller's goroutine, with the lock "job".
var callerEvents = map[string]func(a *app){
	"Acquired": func(a *app) { _ = a.locker.Do(a.ctx, "job", noWork) },
	"Released": func(a *app) { _ = a.locker.Do(a.ctx, "job", noWork) },
	"Resumed":  func(a *app) { _, _ = a.locker.Resume(a.ctx, must(must(a.locker.Acquire(a.ctx, "job")).Detach())) },
	"Held": func(a *app) {
		defer a.locker.HoldElsewhere("job")()
		_ = a.locker.Do(a.ctx, "job", noWork)
	},
	"Split": func(a *app) {
		for _, node := range a.locker.Nodes() {
			node.Put("job", "a competitor on "+node.Name(), time.Second)
			defer node.Drop("job")
		}
		_ = a.locker.TryDo(a.ctx, "job", noWork)
	},
	"PermitsDiffer": func(a *app) {
		for slot := range 3 {
			defer a.locker.HoldElsewhere(redlock.PermitName("job", slot))()
		}
		_ = a.locker.Do(a.ctx, "job", noWork, redlock.WithPermits(2), redlock.WithMaxWait(time.Minute))
	},
}

// backgroundEvents provokes the other hooks while a lease on "job" is held.
var backgroundEvents = map[string]func(a *app){
	"Renewed":         func(*app) { time.Sleep(4 * time.Second) },
	"Jeopardy":        func(a *app) { a.outage(3) },
	"Lost":            func(a *app) { a.locker.Lose("job") },
	"NodeDown":        func(a *app) { a.outage(3) },
	"NodeUp":          func(a *app) { a.outage(3) },
	"Healed":          func(a *app) { a.locker.Nodes()[0].Drop("job"); time.Sleep(4 * time.Second) },
	"NodeQuarantined": func(a *app) { a.locker.Nodes()[0].Wipe(); time.Sleep(time.Minute) },
	"NodeOpened":      func(a *app) { a.locker.Nodes()[0].Wipe(); time.Sleep(time.Minute) },
	"ClockStepped":    func(a *app) { a.locker.Nodes()[0].StepClock(3 * time.Second); time.Sleep(2 * time.Minute) },
}

func (a *app) outage(nodes int) {
	a.locker.StopNodes(nodes)
	time.Sleep(5 * time.Second)
	a.locker.StartNodes()
	time.Sleep(5 * time.Second)
}

func lockCallbacks() map[string]callbackRow {
	rows := electionCallbacks()
	onCaller := func(name string, opts func(*bug) redlock.Option, call func(*app, *bug)) {
		rows[name] = callbackRow{usertest.Exits, func(t *testing.T, b *bug) {
			a := newApp(t, nil, opts(b))
			b.wantReaches(t, func() { call(a, b) })
			a.wantFree("job")
		}}
	}
	for name, provoke := range callerEvents {
		onCaller("redlock.WithHooks: "+name, func(b *bug) redlock.Option { return redlock.WithHooks(hook[redlock.Hooks](b, name)) },
			func(a *app, _ *bug) { provoke(a) })
	}
	onCaller("redlockhistory.Hooks", func(b *bug) redlock.Option { return redlock.WithHooks(redlockhistory.Hooks(b, "", redlock.Hooks{})) },
		func(a *app, _ *bug) { _ = a.locker.Do(a.ctx, "job", noWork) })
	for name, call := range criticalSections {
		onCaller(name, func(*bug) redlock.Option { return nil }, call)
	}
	inBackground := func(name string, hooks func(*bug) redlock.Hooks, provoke func(*app)) {
		rows[name] = callbackRow{usertest.Exits, func(t *testing.T, b *bug) {
			a := newApp(t, nil, redlock.WithHooks(hooks(b)))
			for range 2 {
				before := b.calls.Load()
				_ = a.locker.Do(a.ctx, "job", func(context.Context, *redlock.Lease) error { provoke(a); return nil })
				testkit.Eventually(t, "the hook is called", func() bool { return b.calls.Load() > before })
			}
			b.wantLogged(t)
		}}
	}
	for name, provoke := range backgroundEvents {
		inBackground("redlock.WithHooks: "+name, func(b *bug) redlock.Hooks { return hook[redlock.Hooks](b, name) }, provoke)
	}
	inBackground("redlock.LogHooks", func(b *bug) redlock.Hooks { return redlock.LogHooks(b.logger()) }, backgroundEvents["NodeQuarantined"])
	rows["redlock.WithHooks: Lost after Renewed"] = callbackRow{usertest.Exits, func(t *testing.T, b *bug) {
		hooks, lost := hook[redlock.Hooks](b, "Renewed"), make(chan struct{})
		hooks.Lost = func(redlock.LostEvent) { close(lost) }
		a := newApp(t, nil, redlock.WithHooks(hooks))
		must(a.locker.Acquire(a.ctx, "job", redlock.WithMaxHold(5*time.Second)))
		await(t, "Lost is called", lost)
	}}
	rows["redlock.WithHooks: Released after a hold"] = callbackRow{usertest.Exits, func(t *testing.T, b *bug) {
		a := newApp(t, nil, redlock.WithHooks(hook[redlock.Hooks](b, "Released")))
		testkit.Must(t, a.locker.Do(a.ctx, "job", noWork, redlock.WithRenewedHold(time.Minute)))
		ctx, cancel := context.WithTimeout(a.ctx, time.Hour)
		defer cancel()
		testkit.Must(t, a.locker.AwaitHolds(ctx))
		b.wantLogged(t)
	}}
	return rows
}

var criticalSections = map[string]func(*app, *bug){
	"redlock.Locker.Do": func(a *app, b *bug) {
		_ = a.locker.Do(a.ctx, "job", func(context.Context, *redlock.Lease) error { return b.call() })
	},
	"redlock.Locker.TryDo": func(a *app, b *bug) {
		_ = a.locker.TryDo(a.ctx, "job", func(context.Context, *redlock.Lease) error { return b.call() })
	},
	"redlock.Locker.DoAll": func(a *app, b *bug) {
		_ = a.locker.DoAll(a.ctx, []string{"a", "job"}, func(context.Context, *redlock.Leases) error { return b.call() })
	},
	"fence.Memory.Write": func(a *app, b *bug) {
		m := fence.NewMemory()
		defer func() { testkit.Must(a, m.Register(a.ctx, "a", 2)) }()
		_ = m.Write(a.ctx, "a", 1, func(context.Context) error { return b.call() })
	},
}

func await[T any](t *testing.T, what string, event <-chan T) (got T) {
	t.Helper()
	select {
	case got = <-event:
	case <-time.After(30 * time.Second):
		t.Fatalf("timed out waiting until %s", what)
	}
	return got
}

// wantSecondTerm runs an election whose first term the bug ends.
func (a *app) wantSecondTerm(b *bug, first func(context.Context) error, opts ...leader.Option) {
	e, terms := a.elector(opts...), new(atomic.Int64)
	a.start(func(ctx context.Context) error {
		return e.Run(ctx, func(ctx context.Context, term leader.Term) error {
			if terms.Add(1) == 1 {
				return first(ctx)
			}
			return leader.Idle(ctx, term)
		})
	})
	time.Sleep(10 * time.Second)
	if err := e.IsLeader(a.ctx); err != nil || terms.Load() != 2 {
		a.Errorf("IsLeader = %v after %d terms, want a second term", err, terms.Load())
	}
	b.wantLogged(a.T)
}

func electionCallbacks() map[string]callbackRow {
	nilErrors := []usertest.Fault{usertest.NilError, usertest.WrappedNilError}
	quit := func(context.Context) error { return nil }
	onCaller := func(run func(*app, *bug)) callbackRow {
		return callbackRow{usertest.Exits, func(t *testing.T, b *bug) {
			a := newApp(t, nil)
			b.wantReaches(t, func() { run(a, b) })
			a.wantFree("role")
		}}
	}
	// nthCheck commits the fault in the nth health check. The first two precede the work.
	nthCheck := func(b *bug, n int) leader.Option {
		return leader.WithHealthCheck(func(context.Context) error {
			if n--; n == 0 {
				return b.call()
			}
			return nil
		}, time.Second)
	}
	return map[string]callbackRow{
		"leader.Elector.Run": onCaller(func(a *app, b *bug) {
			_ = a.elector().Run(a.ctx, func(context.Context, leader.Term) error { return b.call() })
		}),
		"leader.WithEnded": onCaller(func(a *app, b *bug) {
			_ = a.elector(leader.WithEnded(func(leader.Ended) { _ = b.call() })).Run(a.ctx, func(context.Context, leader.Term) error { return nil })
		}),
		"leader.WithHealthCheck: before the work": onCaller(func(a *app, b *bug) { _ = a.elector(nthCheck(b, 2)).Run(a.ctx, leader.Idle) }),
		"leader.Elector.Run: its error": {nilErrors, func(t *testing.T, b *bug) {
			newApp(t, nil).wantSecondTerm(b, func(context.Context) error { return b.call() })
		}},
		"leader.WithHealthCheck: its error before the work": {nilErrors, func(t *testing.T, b *bug) {
			newApp(t, nil).wantSecondTerm(b, quit, nthCheck(b, 1))
		}},
		"leader.WithHealthCheck: during a term": {usertest.Faults, func(t *testing.T, b *bug) {
			newApp(t, nil).wantSecondTerm(b, func(ctx context.Context) error { return leader.Idle(ctx, leader.Term{}) }, nthCheck(b, 3))
		}},
	}
}

// strand publishes a task and delivers it to a consumer that is dead. It returns the task's ID.
func (a *app) strand() string {
	id := must(a.producer().Publish(a.ctx, "stranded")).ID
	must(a.queue().Consume(a.ctx, taskqueue.ConsumeArgs{Stream: stream, Group: taskqueue.DefaultGroup, Consumer: "dead", Count: 1}))
	return id
}

// queueEvents provokes each hook of a Consumer, with these options and the handler of wantTasksRun.
var queueEvents = map[string]func(a *app) taskqueue.ConsumerOption{
	"Done":      publishing("done"),
	"Failed":    publishing("fail"),
	"Released":  publishing("later"),
	"Lost":      publishing("cancel"),
	"Refused":   publishing("cancel"),
	"Reclaimed": func(a *app) taskqueue.ConsumerOption { a.strand(); return nil },
	"Poisoned":  func(a *app) taskqueue.ConsumerOption { a.strand(); return taskqueue.WithMaxDeliveries(1) },
	"Deleted":   func(a *app) taskqueue.ConsumerOption { a.client.XDel(a.ctx, stream, a.strand()); return nil },
	"Error": func(a *app) taskqueue.ConsumerOption {
		a.client.Set(a.ctx, "tq:{q}:delayed", "not a sorted set", 0)
		return nil
	},
}

func publishing(payload string) func(a *app) taskqueue.ConsumerOption {
	return func(a *app) taskqueue.ConsumerOption {
		must(a.producer().Publish(a.ctx, payload))
		return nil
	}
}

// wantTasksRun starts a Consumer with one worker. After the bug has struck, the Consumer has to finish a task and say so.
func (a *app) wantTasksRun(b *bug, hooks taskqueue.Hooks, opts ...taskqueue.ConsumerOption) {
	var done sync.Map
	own := hooks.Done
	hooks.Done = func(e taskqueue.DoneEvent) {
		if own != nil {
			own(e)
		}
		done.Store(e.Task, true)
	}
	a.consume(func(ctx context.Context, task taskqueue.Task[string]) error {
		switch strings.Trim(task.Payload, `"`) {
		case "bug":
			return b.call()
		case "fail":
			return taskqueue.Skip(io.EOF)
		case "later":
			return taskqueue.Later(time.Hour)
		case "cancel":
			_, err := a.inspector().Cancel(ctx, task.ID)
			<-ctx.Done()
			return err
		}
		return nil
	}, append(opts, taskqueue.WithHooks(hooks), taskqueue.WithConcurrency(1), taskqueue.WithVisibility(400*time.Millisecond))...)
	b.wantLogged(a.T)
	a.client.Del(a.ctx, "tq:{q}:delayed")
	id := must(a.producer().Publish(a.ctx, "next")).ID
	testkit.Eventually(a, "the next task is done", func() bool { _, is := done.Load(id); return is })
}

// wantTicks runs a Maintainer with a schedule, which has to add a task after the bug has struck.
func (a *app) wantTicks(b *bug, opts ...taskqueue.MaintainerOption) {
	opts = append(opts, taskqueue.WithTick(taskqueue.MinTick), taskqueue.WithCron("often", taskqueue.Every(20*time.Millisecond), time.Time.String))
	a.start(must(taskqueue.NewMaintainer(a.client, "q", a.elector(), opts...)).Run)
	b.wantLogged(a.T)
	a.client.Del(a.ctx, "tq:{q}:delayed")
	testkit.Eventually(a, "a tick is added", func() bool { return a.client.XLen(a.ctx, stream).Val() > 0 })
}

// gateway starts a Gateway, and returns a client of it.
func (a *app) gateway(locker *redlock.Locker, opts ...gateway.Option) *redis.Client {
	g, listener := must(gateway.New(locker, a.client, opts...)), must(net.Listen("tcp", "127.0.0.1:0"))
	a.start(func(context.Context) error { return g.Serve(listener) })
	client := redis.NewClient(&redis.Options{Addr: listener.Addr().String(), MaxRetries: -1})
	a.Cleanup(func() { _ = errors.Join(client.Close(), g.Close()) })
	return client
}

// lockThrough acquires and releases a lock through a gateway.
func lockThrough(ctx context.Context, client *redis.Client, name string) error {
	return errors.Join(client.Do(ctx, "LOCK.ACQUIRE", name, "owner", 1000).Err(), client.Do(ctx, "LOCK.RELEASE", name, "owner").Err())
}

func serverCallbacks(addr string) map[string]callbackRow {
	rows := make(map[string]callbackRow)
	add := func(name string, faults []usertest.Fault, run func(*app, *bug)) {
		rows[name] = callbackRow{faults, func(t *testing.T, b *bug) { run(newApp(t, &redis.Options{Addr: addr}).emptied(), b) }}
	}
	for name, provoke := range queueEvents {
		add("taskqueue.WithHooks: "+name, usertest.Exits, func(a *app, b *bug) { a.wantTasksRun(b, hook[taskqueue.Hooks](b, name), provoke(a)) })
	}
	add("taskqueue.NewConsumer", usertest.Faults, func(a *app, b *bug) { a.wantTasksRun(b, taskqueue.Hooks{}, publishing("bug")(a)) })
	add("taskqueue.HandleKind", usertest.Faults, func(a *app, b *bug) {
		must(must(taskqueue.NewProducer[int](a.client, "q", taskqueue.WithKind("k"))).Publish(a.ctx, 1))
		a.wantTasksRun(b, taskqueue.Hooks{}, taskqueue.HandleKind("k", func(context.Context, taskqueue.Task[int]) error { return b.call() }))
	})
	add("taskqueue.WithCodec: Unmarshal", usertest.Faults, func(a *app, b *bug) {
		a.wantTasksRun(b, taskqueue.Hooks{}, publishing("done")(a), taskqueue.WithCodec[string](codec{unmarshal: b}))
	})
	add("taskqueue.WithCodec: Marshal for a schedule", usertest.Faults, func(a *app, b *bug) {
		a.wantTicks(b, taskqueue.WithCodec[string](codec{marshal: b}))
	})
	add("taskqueue.WithMaintainerError", usertest.Exits, func(a *app, b *bug) {
		queueEvents["Error"](a)
		a.wantTicks(b, taskqueue.WithMaintainerError(func(error) { _ = b.call() }))
	})
	add("gateway.WithLogger", usertest.Exits, func(a *app, b *bug) {
		client := a.gateway(a.locker.Locker, gateway.WithLogger(b.logger()))
		conn := must(net.Dial("tcp", client.Options().Addr))
		defer conn.Close()
		must(io.WriteString(conn, "*x\r\n"))
		b.wantLogged(a.T)
		testkit.Must(a, lockThrough(a.ctx, client, "job"))
	})
	for _, name := range []string{"Acquired", "Released", "Held"} {
		add("redlock.WithHooks: "+name+" in a gateway", usertest.Exits, func(a *app, b *bug) {
			client := a.gateway(a.locker.Elsewhere(redlock.WithHooks(hook[redlock.Hooks](b, name))))
			a.locker.HoldElsewhere("taken")
			_ = lockThrough(a.ctx, client, "taken")
			testkit.Must(a, lockThrough(a.ctx, client, "job"))
			b.wantLogged(a.T)
		})
	}
	return rows
}
