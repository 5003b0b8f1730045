package userspec_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/atomic"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/internal/usertest"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// receivers makes an object of each type that has methods with a context. The tests call all these methods by reflection.
var receivers = map[string]func(a *app) any{
	"redlock.Locker": func(a *app) any { return a.locker.Locker },
	"redlock.Lease":  func(a *app) any { return must(a.locker.Acquire(a.ctx, "job")) },
	"redlock.Leases": func(a *app) any { return must(a.locker.AcquireAll(a.ctx, []string{"a", "b"})) },
	"stampede.Cache": func(a *app) any { return a.cache() },
	"stampede.Claim": func(a *app) any {
		_, claim, err := a.cache().Lock(a.ctx, "key", 0)
		return must(claim, err)
	},
	"leader.Elector":       func(a *app) any { return a.elector() },
	"taskqueue.Producer":   func(a *app) any { return a.producer() },
	"taskqueue.Consumer":   func(a *app) any { return must(taskqueue.NewConsumer(a.client, "q", noTask)) },
	"taskqueue.Maintainer": func(a *app) any { return must(taskqueue.NewMaintainer(a.client, "q", a.elector())) },
	"taskqueue.Inspector":  func(a *app) any { return a.inspector() },
	"taskqueue.Queue":      func(a *app) any { return a.queue() },
	"fence.Memory":         func(*app) any { return fence.NewMemory() },
	"fence.Redis":          func(a *app) any { return must(fence.NewRedis(a.client)) },
	"atomic.Recipes":       func(a *app) any { return must(atomic.New(a.client)) },
	"gateway.Gateway": func(a *app) any {
		g := must(gateway.New(a.locker.Locker, a.client))
		a.Cleanup(func() { _ = g.Close() })
		return g
	},
}

var contextType = reflect.TypeFor[context.Context]()

// eachMethod runs test for each method whose first parameter is a context. call makes the call with valid other arguments.
func eachMethod(t *testing.T, test func(a *app, name string, receiver any, call func(context.Context) error)) {
	addr := realServer(t).Addr
	noticetest.Capture(t)
	for _, typ := range namesOf(receivers) {
		for _, method := range methodsWithContext(receivers[typ](newApp(t, &redis.Options{Addr: addr}).emptied())) {
			t.Run(typ+"."+method, func(t *testing.T) {
				a := newApp(t, &redis.Options{Addr: addr}).emptied()
				receiver := receivers[typ](a)
				test(a, typ+"."+method, receiver, func(ctx context.Context) (err error) {
					ended := make(chan any)
					go func() {
						_, panicked := usertest.Survive(func() { err = a.invoke(ctx, reflect.ValueOf(receiver).MethodByName(method)) })
						ended <- panicked
					}()
					if panicked := await(t, "the call returns", ended); panicked != nil {
						t.Fatalf("panic: %v", panicked)
					}
					return err
				})
			})
		}
	}
}

func methodsWithContext(receiver any) (names []string) {
	for method := range reflect.TypeOf(receiver).Methods() {
		if method.Type.NumIn() > 1 && method.Type.In(1) == contextType {
			names = append(names, method.Name)
		}
	}
	return names
}

// errChannelClosed stands for the result of Observe.
var errChannelClosed = errors.New("the channel was closed")

func (a *app) invoke(ctx context.Context, method reflect.Value) error {
	args := []reflect.Value{reflect.ValueOf(&ctx).Elem()}
	for i := 1; i < method.Type().NumIn(); i++ {
		if typ := method.Type().In(i); !method.Type().IsVariadic() || i < method.Type().NumIn()-1 || typ.Elem().Kind() == reflect.String {
			args = append(args, a.valid(typ))
		}
	}
	call := method.Call
	if method.Type().IsVariadic() && len(args) == method.Type().NumIn() {
		call = method.CallSlice
	}
	results := call(args)
	switch last := results[len(results)-1].Interface().(type) {
	case *redis.Cmd:
		return last.Err()
	case <-chan leader.Change:
		for range last { // only the end of the channel matters
		}
		return errChannelClosed
	case error:
		return last
	}
	return nil
}

// valid returns a value that nearly every method accepts for a parameter of this type.
func (a *app) valid(typ reflect.Type) reflect.Value {
	for _, special := range []any{
		time.Second,
		must(fence.NewScript("return 1")),
		taskqueue.AllTasks,
		leader.Term{Token: 1},
		atomic.Order{Stock: "stock", Log: "log", ID: "id", Quantity: 1},
		taskqueue.Failure{RetryStream: "s", DeadStream: "dead", Delayed: "delayed"},
		taskqueue.RetryArgs{Stream: "s", ID: "1-1", RetryStream: "s", DeadStream: "dead"},
		taskqueue.ReclaimArgs{Stream: "s", Group: "g", Consumer: "c", DeadStream: "dead", Visibility: time.Second, Count: 1, MaxDeliveries: 1},
	} {
		if reflect.TypeOf(special) == typ {
			return reflect.ValueOf(special)
		}
	}
	v := reflect.New(typ).Elem()
	switch {
	case typ.Kind() == reflect.String:
		v.SetString("1-1")
	case v.CanInt(), v.CanUint():
		v.Set(reflect.ValueOf(1).Convert(typ))
	case typ.Kind() == reflect.Slice:
		v.Set(reflect.Append(v, a.valid(typ.Elem())))
	case typ.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			value.Set(a.valid(field.Type))
		}
	case typ.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(typ, func([]reflect.Value) (results []reflect.Value) {
			for result := range typ.Outs() {
				results = append(results, reflect.Zero(result))
			}
			return results
		}))
	}
	return v
}

func TestLifecycle_EveryEntryPointHasARow(t *testing.T) {
	rows := []string{
		"redlock.Open taskqueue.Queues: see TestLifecycle_NilArguments",
		"redlock.WithParent leader.Idle fence.WithToken fence.TokenFrom: like the functions of package context, they have no error to return",
		"fence.Table.Register fence.Table.RegisterIn fence.Table.Write fence.Table.InTx fence.Table.Forget fence.Column.Register " +
			"fence.Column.Update fence.Column.Judge: they need a database; see TestGuards_RejectNilContext",
	}
	addr := realServer(t).Addr
	for typ, receiver := range receivers {
		for _, method := range methodsWithContext(receiver(newApp(t, &redis.Options{Addr: addr}))) {
			rows = append(rows, typ+"."+method)
		}
	}
	wantRowsFor(t, usertest.TakesContext, rows)
}

func TestLifecycle_NilContextIsRefused(t *testing.T) {
	eachMethod(t, func(a *app, name string, _ any, call func(context.Context) error) {
		err := call(nil)
		if _, is := errors.AsType[*redlock.ConfigError](err); !is && name != "leader.Elector.Observe" {
			a.Errorf("error = %v, want a *ConfigError", err)
		}
	})
}

func TestLifecycle_CanceledContextEndsAllButCleanup(t *testing.T) {
	exceptions := map[string]error{
		"redlock.Lease.Release": nil, "redlock.Lease.ReleaseIfHeld": nil, "redlock.Leases.Release": nil,
		"stampede.Claim.Set": nil, "stampede.Claim.Fail": nil, "leader.Elector.Observe": errChannelClosed,
	}
	eachMethod(t, func(a *app, name string, _ any, call func(context.Context) error) {
		err := call(canceled())
		want, isException := exceptions[name]
		switch {
		case name == "redlock.Locker.Resume" && err != nil && strings.Contains(err.Error(), "ticket"):
			_, err = a.locker.Resume(canceled(), must(a.locker.Acquire(a.ctx, "job")).Ticket())
		case name == "redlock.Locker.ConfirmTicket" && err != nil && strings.Contains(err.Error(), "ticket"):
			_, err = a.locker.ConfirmTicket(canceled(), must(a.locker.Acquire(a.ctx, "job")).Ticket())
		case name == "gateway.Gateway.Shutdown" && err == nil: // an idle Gateway may finish before it looks at the context
			return
		}
		if !isException {
			want = context.Canceled
		}
		if !errors.Is(err, want) {
			a.Errorf("error = %v, want %v", err, want)
		}
	})
}

func TestLifecycle_CallsReturnAfterClose(t *testing.T) {
	stillWork := map[string]bool{"stampede.Cache.Get": true, "stampede.Cache.Put": true, "stampede.Cache.Invalidate": true}
	eachMethod(t, func(a *app, name string, receiver any, call func(context.Context) error) {
		closer, can := receiver.(interface{ Close() error })
		if !can {
			closer = a.locker
		}
		testkit.Must(a, errors.Join(closer.Close(), closer.Close()))
		ctx, cancel := context.WithTimeout(a.ctx, time.Hour)
		defer cancel()
		if strings.HasSuffix(name, "Consumer.Run") || strings.HasSuffix(name, "Maintainer.Lead") { // they do not use the Locker
			time.AfterFunc(10*time.Millisecond, cancel)
		}
		if err := call(ctx); err != nil && stillWork[name] {
			a.Errorf("error = %v, want the method to work after Close", err)
		}
	})
}

func TestLifecycle_CallsReturnIfLockerAndClientAreClosedFirst(t *testing.T) {
	eachMethod(t, func(a *app, _ string, _ any, call func(context.Context) error) {
		testkit.Must(a, errors.Join(a.locker.Close(), a.client.Close()))
		_ = call(a.ctx)
	})
}

func TestLifecycle_LoopsEndWhenTheirClientIsClosed(t *testing.T) {
	addr := realServer(t).Addr
	noticetest.Capture(t)
	for name, start := range map[string]func(*app) <-chan error{
		"Consumer": func(a *app) <-chan error { return a.consume(noTask) },
		"Maintainer": func(a *app) <-chan error {
			return a.start(must(taskqueue.NewMaintainer(a.client, "q", a.elector())).Run)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := newApp(t, &redis.Options{Addr: addr})
			result := start(a)
			testkit.Eventually(t, "the loop runs", func() bool { return a.client.PoolStats().Hits > 0 })
			testkit.Must(t, a.client.Close())
			if err := await(t, "Run returns", result); !errors.Is(err, redis.ErrClosed) {
				t.Errorf("Run = %v, want redis.ErrClosed", err)
			}
		})
	}
}

func TestLifecycle_NilArguments(t *testing.T) {
	var none context.Context
	a := newApp(t, realServer(t))
	for name, err := range map[string]error{
		"redlock.Open":            errOf(redlock.Open(none, []string{"redis://" + a.client.Options().Addr})),
		"redlock.New":             errOf(redlock.New([]*redis.Options{nil})),
		"redlock.NewWithClients":  errOf(redlock.NewWithClients([]redlock.Client{{}})),
		"redlock.NewWithNodes":    errOf(redlock.NewWithNodes(nil)),
		"stampede.New":            errOf(stampede.New[string](nil, nil)),
		"leader.New":              errOf(leader.New(nil, "role")),
		"taskqueue.Queues":        errOf(taskqueue.Queues(none, a.client)),
		"taskqueue.NewProducer":   errOf(taskqueue.NewProducer[string](nil, "q")),
		"taskqueue.NewConsumer":   errOf(taskqueue.NewConsumer[string](a.client, "q", nil)),
		"taskqueue.NewMaintainer": errOf(taskqueue.NewMaintainer(nil, "q", nil)),
		"taskqueue.NewInspector":  errOf(taskqueue.NewInspector(nil, "q")),
		"taskqueue.NewQueue":      errOf(taskqueue.NewQueue(nil)),
		"fence.NewRedis":          errOf(fence.NewRedis(nil)),
		"fence.NewTable":          errOf(fence.NewTable(nil, fence.PostgreSQL, "fence")),
		"atomic.New":              errOf(atomic.New(nil)),
		"gateway.New":             errOf(gateway.New(nil, nil)),
	} {
		if _, is := errors.AsType[*redlock.ConfigError](err); !is {
			t.Errorf("%s = %v, want a *ConfigError", name, err)
		}
	}
	log := noticetest.Capture(t)
	redlock.LogHooks(nil).NodeUp(redlock.NodeEvent{})
	if log.String() == "" {
		t.Error("LogHooks(nil) does not write to the default logger")
	}
}
