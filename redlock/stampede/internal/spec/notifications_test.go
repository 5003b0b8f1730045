package spec_test

// This file has the scenarios in which notifications are late, are lost, or wait in the socket of a frozen process.

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// answering returns a loader that takes some time.
func answering(after time.Duration, value string, err error) stampede.Loader[string] {
	return func(context.Context, *stampede.Load) (string, error) {
		time.Sleep(after)
		return value, err
	}
}

// start calls GetOrLoad for the key in a goroutine, and lets the call run for 5 ms.
func (w *world) start(c *stampede.Cache[string], load stampede.Loader[string]) <-chan string {
	result := make(chan string, 1)
	go func() { result <- describeEntry(c.GetOrLoad(w.t.Context(), key, load)) }()
	time.Sleep(5 * time.Millisecond)
	return result
}

// peek returns the cached value of the key, or "nothing".
func (w *world) peek(ctx context.Context, c *stampede.Cache[string]) string {
	entry, found, err := c.Get(ctx, key)
	if !found && err == nil {
		return "nothing"
	}
	return describeEntry(entry, err)
}

// warmUp reads the key twice. A local tier subscribes at the first read, and keeps the second.
func (w *world) warmUp(c *stampede.Cache[string]) {
	for range 2 {
		w.peek(w.t.Context(), c)
		time.Sleep(10 * time.Millisecond)
	}
}

var forAnHour = stampede.WithLocal(10, time.Hour)

// oldResults has the ways in which a load of the old row can end.
var oldResults = map[string]error{"a value": nil, "an absence": stampede.ErrNotFound, "a failure": errSource}

// The result of an old load is still in transit when the key is invalidated, and a call then waits for the next load.
func TestWaiter_IgnoresAMessageFromBeforeItsCall(t *testing.T) {
	type scenario struct {
		options []stampede.Option
		// joins is true if an earlier call of the same Cache is already waiting, and ownWrite if that Cache invalidates the key.
		joins, ownWrite bool
	}
	for name, tc := range map[string]scenario{
		"its own Invalidate":                         {options: []stampede.Option{forAnHour}, ownWrite: true},
		"another Invalidate":                         {options: []stampede.Option{forAnHour}},
		"its own Invalidate, behind an earlier call": {options: []stampede.Option{forAnHour}, joins: true, ownWrite: true},
		"another Invalidate, behind an earlier call": {joins: true},
	} {
		for result, err := range oldResults {
			t.Run(name+"/"+result, func(t *testing.T) {
				simulate(t, func(w *world) {
					w.options = []stampede.Option{stampede.WithNegativeTTL(time.Hour)}
					loader, waiter := w.cache(), w.cache(tc.options...)
					w.warmUp(waiter)
					old := w.start(loader, answering(50*time.Millisecond, "old", err))
					if tc.joins {
						defer func(earlier <-chan string) { <-earlier }(w.start(waiter, w.source.load))
					}
					w.delayNotifications(100 * time.Millisecond)
					<-old
					writer := map[bool]*stampede.Cache[string]{true: waiter, false: loader}[tc.ownWrite]
					testkit.Must(t, writer.Invalidate(w.t.Context(), key))
					next := w.start(loader, answering(time.Second, "new", nil))
					if got := w.get(waiter, key) + " and " + <-next; got != "new and new" || w.source.count() > 0 {
						t.Errorf("got %s after %d loads of the waiter, want the value of the next load", got, w.source.count())
					}
				})
			})
		}
	}
}

func TestLock_IgnoresAMessageFromBeforeItsCall(t *testing.T) {
	simulate(t, func(w *world) {
		loader, waiter := w.cache(), w.cache(forAnHour)
		w.warmUp(waiter)
		w.delayNotifications(100 * time.Millisecond)
		<-w.start(loader, answering(0, "", errSource))
		next := w.start(loader, answering(time.Second, "new", nil))
		if decision, _, err := waiter.Lock(w.t.Context(), key, time.Minute); decision != stampede.ToWait || err != nil || <-next != "new" {
			t.Errorf("Lock = %v, %v; want it to wait for the next load", decision, err)
		}
	})
}

// A load loses its claim, and a call begins after that, but before the process hears that the load has begun.
func TestWaiter_IgnoresAFencedLoadThatBeganBeforeItsCall(t *testing.T) {
	simulate(t, func(w *world) {
		loader, waiter := w.cache(), w.cache(forAnHour)
		w.warmUp(waiter)
		w.delayNotifications(100 * time.Millisecond)
		old := w.start(loader, answering(200*time.Millisecond, "old", nil))
		testkit.Must(t, waiter.Invalidate(w.t.Context(), key))
		next := w.start(loader, answering(time.Second, "new", nil))
		if got := fmt.Sprint(w.get(waiter, key), ", ", <-old, ", ", <-next); got != "new, old, new" {
			t.Errorf("got %s, want the old value only for the call that began its load", got)
		}
	})
}

// A lateValue is a hook that delays the first reply with the value "old".
type lateValue struct {
	noHooks
	caught chan struct{}
	done   atomic.Bool
}

func (h *lateValue) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		if get, is := cmds[0].(*redis.StringCmd); is && strings.HasSuffix(get.Val(), "old") && !h.done.Swap(true) {
			close(h.caught)
			time.Sleep(100 * time.Millisecond)
		}
		return err
	}
}

// The waiter has read the value, but the reply is late.
func TestWaiter_SharesNoReplyWithALaterCall(t *testing.T) {
	simulate(t, func(w *world) {
		w.fake.LoseAnnouncements(1)
		writer := w.cache()
		_, claim, err := writer.Lock(w.t.Context(), key, 0)
		testkit.Must(t, err)
		hook := &lateValue{caught: make(chan struct{})}
		client := w.client()
		client.AddHook(hook)
		waiter := w.cacheOn(client)
		earlier := w.start(waiter, w.source.load)
		testkit.Must(t, claim.Set(w.t.Context(), "old", 0))
		<-hook.caught
		testkit.Must(t, writer.Invalidate(w.t.Context(), key))
		if got := w.get(waiter, key) + " and " + <-earlier; got != "new and old" {
			t.Errorf("got %s, want new for the later call, and old for the earlier one", got)
		}
	})
}

// Every call that has waited for a load shares its result, even if the result is not stored.
func TestWaiters_ShareALateMessageFromAfterTheirCalls(t *testing.T) {
	for _, v := range variants {
		t.Run(v.name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.options = []stampede.Option{stampede.WithPollFallback(time.Minute)}
				loader, waiter := w.cache(), w.cache(v.options...)
				w.warmUp(waiter)
				calls := []<-chan string{w.start(loader, answering(time.Second, "", errSource)), w.start(waiter, w.source.load)}
				w.delayNotifications(100 * time.Millisecond)
				for range 4 {
					time.Sleep(230 * time.Millisecond)
					calls = append(calls, w.start(waiter, w.source.load))
				}
				for i, call := range calls {
					if got := <-call; got != "LoadError" {
						t.Errorf("call %d got %s, want the error of the one load", i, got)
					}
				}
			})
		})
	}
}

func TestLocal_ServesNoCopyAfterAFreezeUntilItHasCaughtUp(t *testing.T) {
	for name, fault := range map[string]func(*world){
		"the notification is in the socket": func(*world) {},
		"the connection is gone":            func(w *world) { w.pubsubLink.Forget(0) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				writer, p := w.cache(), w.process(forAnHour)
				testkit.Must(t, writer.Put(w.t.Context(), key, "old", time.Hour))
				w.warmUp(p.Cache)
				thaw := p.host.Halt(false)
				fault(w)
				testkit.Must(t, writer.Put(w.t.Context(), key, "new", time.Hour))
				time.Sleep(maxUnheard)
				thaw()
				if got := requests(50, 100*time.Millisecond, func(int) string { return w.get(p.Cache, key) }); got["new"] != 50 {
					t.Errorf("got %v, want only the new value", got)
				}
				w.wantCopy(p.Cache, "new")
			})
		})
	}
}

// The answer to a health check has waited in the socket, and the notification behind it has not been read yet.
func TestLocal_DistrustsALateAnswer(t *testing.T) {
	simulate(t, func(w *world) {
		writer, p := w.cache(), w.process(forAnHour)
		testkit.Must(t, writer.Put(w.t.Context(), key, "old", time.Hour))
		w.warmUp(p.Cache)
		w.delayNotifications(maxDelay)
		time.Sleep(time.Second) // the answer to the first check is in transit
		thaw := p.host.Halt(false)
		w.delayNotifications(time.Minute)
		testkit.Must(t, writer.Put(w.t.Context(), key, "new", time.Hour))
		time.Sleep(maxUnheard)
		thaw()
		time.Sleep(2 * thawLag)
		if got := w.peek(w.t.Context(), p.Cache); got != "new" {
			t.Errorf("got %s, want new", got)
		}
	})
}

// wantCopy fails the test unless a call gets the value without a round trip.
func (w *world) wantCopy(c *stampede.Cache[string], want string) {
	w.t.Helper()
	began := time.Now()
	if got := w.peek(w.t.Context(), c); got != want || time.Since(began) > 0 {
		w.t.Errorf("got %s after %v, want %s from memory", got, time.Since(began), want)
	}
}

func TestLocal_KeepsServingFromMemoryWhileNotificationsAreLate(t *testing.T) {
	simulate(t, func(w *world) {
		c := w.cache(forAnHour)
		testkit.Must(t, w.cache().Put(w.t.Context(), key, "v", time.Hour))
		w.warmUp(c)
		w.delayNotifications(maxDelay)
		for range 200 {
			time.Sleep(70 * time.Millisecond)
			w.wantCopy(c, "v")
		}
	})
}

func TestLocal_RefreshesInTheBackground(t *testing.T) {
	for name, tc := range map[string]struct {
		option stampede.Option
		ttl    time.Duration
	}{"stale": {stampede.WithStale(time.Hour), 5 * time.Second}, "eager": {stampede.WithEagerAt(0.4), 20 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				c := w.cache(forAnHour, tc.option, stampede.WithEarlyRefresh(0))
				testkit.Must(t, c.Put(w.t.Context(), key, "old", tc.ttl))
				w.warmUp(c)
				time.Sleep(10 * time.Second)
				if got := w.get(c, key); got != "old" || w.longestWait() > 0 {
					t.Errorf("got %s after %v, want the old value from memory", got, w.longestWait())
				}
				time.Sleep(time.Second)
				w.wantCopy(c, "new")
			})
		})
	}
}

// The subscriptions are on a server that still replies, but no longer gets the writes.
func TestSubscriber_LeavesAServerThatAnnouncesNothing(t *testing.T) {
	const age = 5 * time.Second
	for name, change := range map[string]func(*world, *stampede.Cache[string]) error{
		"Put":        func(w *world, c *stampede.Cache[string]) error { return c.Put(w.t.Context(), key, "second", time.Hour) },
		"Invalidate": func(w *world, c *stampede.Cache[string]) error { return c.Invalidate(w.t.Context(), key) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				former := fakeredis.New(1, w.clock, fakeredis.Config{})
				w.t.Cleanup(func() { testkit.Must(t, former.Close()) })
				current := w.pubsubLink
				w.pubsubLink = former.Link(1)
				c, writer := w.cache(stampede.WithLocal(10, age)), w.cache()
				testkit.Must(t, writer.Put(w.t.Context(), key, "first", time.Hour))
				w.warmUp(c)
				w.mu.Lock()
				w.pubsubLink = current
				w.mu.Unlock()
				testkit.Must(t, change(w, writer))
				time.Sleep(age)
				w.warmUp(c) // shows the change
				time.Sleep(2 * time.Second)
				w.warmUp(c)
				testkit.Must(t, writer.Put(w.t.Context(), key, "third", time.Hour))
				time.Sleep(inTransit)
				if subscribers := w.client().Publish(w.t.Context(), channel, "B").Val(); subscribers != 1 || w.peek(w.t.Context(), c) != "third" {
					t.Errorf("the current server has %d subscribers, want 1, and the next write to be seen at once", subscribers)
				}
			})
		})
	}
}

// A new connection makes the Cache read all its keys again, so it needs a reason, and must be rare if it does not help.
func TestSubscriber_RarelyReplacesAConnectionThatWorks(t *testing.T) {
	put := func(w *world, c *stampede.Cache[string], ttl time.Duration) { _ = c.Put(w.t.Context(), key, "v", ttl) } // fails only when the test ends
	tests := map[string]struct {
		// change is called about once a second.
		change      func(*world, *stampede.Cache[string])
		connections int
	}{
		"late notifications": {func(w *world, c *stampede.Cache[string]) { w.delayNotifications(maxDelay); put(w, c, time.Hour) }, 1},
		"late announcements of loads": {func(w *world, c *stampede.Cache[string]) {
			w.delayNotifications(maxDelay)
			_, _ = c.Refresh(w.t.Context(), key, answering(400*time.Millisecond, "v", nil), stampede.WithTTL(100*time.Millisecond))
		}, 1},
		"values that expire": {func(w *world, c *stampede.Cache[string]) { put(w, c, 200*time.Millisecond) }, 1},
		"a full server": {func(w *world, _ *stampede.Cache[string]) {
			w.refuse("OOM command not allowed", fakeredis.Command.NeedsMemory)
		}, 1},
		"a writer without PUBLISH": {func(w *world, c *stampede.Cache[string]) { w.denyPublish(); put(w, c, time.Hour) }, 11},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.source.takes = 0
				c, writer := w.cache(stampede.WithLocal(10, 100*time.Millisecond), stampede.WithTTL(300*time.Millisecond)), w.cache()
				w.warmUp(c)
				w.every(1100*time.Millisecond, func() { tc.change(w, writer) })
				w.every(170*time.Millisecond, func() { w.get(c, key) })
				lasts := 20 * time.Second
				if tc.connections > 1 {
					lasts = 5 * time.Minute
				}
				time.Sleep(lasts)
				if got := int(w.pubsubDials.Load()); got > tc.connections {
					t.Errorf("%d connections for Pub/Sub in %v, want at most %d", got, lasts, tc.connections)
				}
			})
		})
	}
}

func TestWriter_WarnsOnceIfItMayNotPublish(t *testing.T) {
	for name, write := range map[string]func(*world, *stampede.Cache[string]) string{
		"Put": func(w *world, c *stampede.Cache[string]) string {
			return describe("new", c.Put(w.t.Context(), key, "new", 0))
		},
		"Invalidate": func(w *world, c *stampede.Cache[string]) string {
			return describe("new", c.Invalidate(w.t.Context(), key))
		},
		"Refresh": func(w *world, c *stampede.Cache[string]) string {
			return describeEntry(c.Refresh(w.t.Context(), key, w.source.load))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				c := w.cache()
				if write(w, c); w.log.summary() != quiet {
					t.Errorf("with the permission, the log has %q", w.log.summary())
				}
				w.denyPublish()
				got := requests(3, time.Hour, func(int) string { return write(w, c) })
				if log := fmt.Sprint(w.log.lines); got["new"] != 3 || len(w.log.lines) != 1 || !strings.Contains(log, "PUBLISH") || !strings.Contains(log, "NOPERM") {
					t.Errorf("got %v with the log %s, want no error, and one warning that has the server's reply", got, log)
				}
			})
		})
	}
}

// reads has the ways to read the key.
var reads = map[string]func(context.Context, *world, *stampede.Cache[string]) string{
	"Get": func(ctx context.Context, w *world, c *stampede.Cache[string]) string { return w.peek(ctx, c) },
	"GetOrLoad": func(ctx context.Context, w *world, c *stampede.Cache[string]) string {
		return describeEntry(c.GetOrLoad(ctx, key, w.source.load))
	},
	"GetOrLoadMany": func(ctx context.Context, w *world, c *stampede.Cache[string]) string {
		entries, err := c.GetOrLoadMany(ctx, []string{key}, w.source.loadMany)
		return describeEntry(entries[key], err)
	},
}

// The connections were closed during a freeze, and go-redis notices that only when it uses one, as with TLS.
func TestLocal_TakesAResetForNoOutage(t *testing.T) {
	for name, read := range reads {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				c := w.cacheOn(w.clientLikeTLS(), forAnHour)
				testkit.Must(t, c.Put(w.t.Context(), key, "old", 0))
				w.warmUp(c)
				w.readMany(c, 2)()
				w.link.Reset()
				testkit.Must(t, w.cache().Put(w.t.Context(), key, "new", 0))
				if got := read(w.t.Context(), w, c); got != "new" {
					t.Errorf("got %s, want new", got)
				}
			})
		})
	}
}

// The row has changed, but the notification has not reached the Cache from which the loader of a page reads it.
func TestLoader_BuildsOnACopyOnlyDuringAnOutage(t *testing.T) {
	for name, read := range reads {
		for _, tc := range []struct {
			fault func(*world)
			want  string
		}{{func(*world) {}, "new"}, {(*world).killData, "old"}} {
			t.Run(name+" gets "+tc.want, func(t *testing.T) {
				simulate(t, func(w *world) {
					rows, pages, writer := w.cache(forAnHour), w.cache(stampede.WithPrefix("page:")), w.cache()
					testkit.Must(t, writer.Put(w.t.Context(), key, "old", 0))
					w.warmUp(rows)
					w.pubsubLink.Hold(faultproxy.ToClient)
					defer w.pubsubLink.Release(faultproxy.ToClient)
					testkit.Must(t, writer.Put(w.t.Context(), key, "new", 0))
					w.wantCopy(rows, "old")
					tc.fault(w)
					got := <-w.start(pages, func(ctx context.Context, _ *stampede.Load) (string, error) { return read(ctx, w, rows), nil })
					if got != tc.want {
						t.Errorf("the page has %s, want %s", got, tc.want)
					}
				})
			})
		}
	}
}
