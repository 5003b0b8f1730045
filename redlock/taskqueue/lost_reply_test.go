package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// behindProxy returns a client that connects through a proxy, and a client that connects to the same server directly.
func behindProxy(t *testing.T) (proxy *faultproxy.Proxy, through, plain *redis.Client) {
	t.Helper()
	server := quorumtest.RedisServer(t)
	proxy, err := faultproxy.Start(server.Addr(), 1)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, proxy.Close()) })
	through = client(t, &redis.Options{Addr: proxy.Addr()})
	return proxy, through, client(t, &redis.Options{Addr: server.Addr()})
}

// scriptCallWith matches script calls that contain all the given words, such as a key or an entry ID.
func scriptCallWith(words ...string) faultproxy.Match {
	return func(c faultproxy.Command) bool {
		for _, word := range words {
			if !faultproxy.Containing(word)(c) {
				return false
			}
		}
		return faultproxy.Named("eval", "evalsha")(c)
	}
}

// If the reply to a task's outcome is lost, the consumer sends the outcome again, and the task does not run again. This is
// guarantee Q4 in chaos/development.md.
func TestLostReply_OutcomeIsResentWithoutRerunningTask(t *testing.T) {
	t.Parallel()
	outcomes := map[string]struct {
		err  error
		hook string
	}{
		"done":    {nil, "done %s"},
		"retried": {errors.New("no"), "retried %s"},
		"skipped": {taskqueue.Skip(errors.New("no")), "buried %s"},
	}
	for name, tc := range outcomes {
		for _, faults := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s, %d times", name, faults), func(t *testing.T) {
				proxy, through, plain := behindProxy(t)
				var l journal
				id := publish(t, plain, "p")
				defer func() {
					if t.Failed() {
						t.Logf("log %q\nfaults %v\nstream %+v", l.all(), proxy.Events(), plain.XInfoStreamFull(t.Context(), tasksKey, 0))
					}
				}()
				start(t, through, func(_ context.Context, task taskqueue.Task[string]) error {
					l.add("run %d", task.Retries)
					if task.Retries > 0 {
						return nil
					}
					proxy.DropReply(faults, scriptCallWith(id), faultproxy.ThenReset)
					return tc.err
				}, taskqueue.WithHooks(l.hooks()))
				testkit.Eventually(t, "the task is done", func() bool { return idle(t, plain) })
				if n := l.count("run 0"); n != 1 {
					t.Errorf("the task ran %d times: %q", n, l.all())
				}
				if got := proxy.Count(faultproxy.ReplyDropped); got != faults {
					t.Errorf("%d replies were lost, want %d", got, faults)
				}
				if letters := stats(t, plain).Dead; letters != map[string]int64{"skipped": 1}[name] {
					t.Errorf("%d dead letters, want one for a skipped task and none otherwise", letters)
				}
				if l.count("refused "+id) != 0 {
					t.Errorf("log %q, want no outcome refused", l.all())
				}
			})
		}
	}
}

// droppingClient returns a second client of the same server, and a counter. While the counter is positive, each script call
// decrements it and fails without reaching the server.
func droppingClient(t *testing.T, c *redis.Client) (dropping *redis.Client, left *atomic.Int32) {
	t.Helper()
	dropping, left = client(t, c.Options()), new(atomic.Int32)
	dropping.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		if strings.HasPrefix(cmd.Name(), "eval") && left.Load() > 0 {
			left.Add(-1)
			cmd.SetErr(net.ErrClosed)
			return net.ErrClosed
		}
		return next(ctx, cmd)
	}))
	return dropping, left
}

// If a task's outcome does not reach the server, the worker sends it again. Here the resending takes longer than the
// visibility timeout, and another worker reclaims and finishes the task meanwhile. The first worker must then call the
// Refused hook, not the Done hook. This is guarantee Q4 in chaos/development.md.
func TestSettle_LateOutcomeIsRefusedIfAnotherWorkerFinished(t *testing.T) {
	t.Parallel()
	outcomes := map[string]error{"done": nil, "failed": errors.New("no")}
	for name, outcome := range outcomes {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			dropping, left := droppingClient(t, c)
			var l journal
			id := publish(t, c, "p")
			began := make(chan struct{})
			start(t, dropping, func(context.Context, taskqueue.Task[string]) error {
				left.Store(math.MaxInt32)
				close(began)
				return outcome
			}, taskqueue.WithVisibility(taskqueue.MinVisibility), taskqueue.WithHooks(l.hooks()))
			receive(t, began)
			other := newQueue(t, c)
			testkit.Eventually(t, "another worker has reclaimed and finished the task", func() bool {
				got, err := other.Reclaim(t.Context(), taskqueue.ReclaimArgs{
					Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "other", DeadStream: deadKey,
					Visibility: taskqueue.MinVisibility, Count: 1, MaxDeliveries: taskqueue.DefaultMaxDeliveries,
				})
				testkit.Must(t, err)
				return len(got.Entries) == 1 && other.Finish(t.Context(), got.Entries[0].Attempt) == nil
			})
			left.Store(0)
			testkit.Eventually(t, "the first worker has reported its outcome", func() bool {
				return l.count("refused "+id)+l.count("done "+id)+l.count("none "+id) > 0
			})
			if l.count("refused "+id) != 1 {
				t.Errorf("log %q, want the outcome refused", l.all())
			}
		})
	}
}

// The replies to several reads in a row are lost, as happens when the server stalls for a while. The consumer is still
// alive, so the repeated reads must not count as redeliveries: the task's delivery count does not grow, and the task does
// not become a dead letter.
func TestConsumer_LostReadRepliesDoNotIncreaseDeliveryCount(t *testing.T) {
	t.Parallel()
	const lost = taskqueue.DefaultMaxDeliveries + 1
	proxy, through, plain := behindProxy(t)
	var l journal
	start(t, through, l.deliveries, taskqueue.WithReclaim(time.Hour))
	awaitBlocked(t, plain, 1)
	proxy.DropReply(lost, func(c faultproxy.Command) bool {
		return faultproxy.Named("xreadgroup")(c) || scriptCallWith(deadKey)(c)
	}, faultproxy.ThenReset)
	publish(t, plain, "p") // ends the current blocked read; the reply to the next read is lost
	testkit.Eventually(t, "the first task has run", func() bool { return len(l.all()) == 1 })
	publish(t, plain, "p")
	testkit.Eventually(t, "the tasks are done", func() bool { return idle(t, plain) })
	if got := proxy.Count(faultproxy.ReplyDropped); got != lost {
		t.Errorf("%d replies were lost, want %d", got, lost)
	}
	if n := l.count("run 1"); n != 2 || len(l.all()) != 2 || stats(t, plain).Dead != 0 {
		t.Errorf("log %q, %d dead letters; want each task delivered once", l.all(), stats(t, plain).Dead)
	}
}

// A Consumer starts and reclaims a dead consumer's task, but several replies in a row are lost. That counts as one delivery,
// so the task is not dead-lettered.
func TestConsumer_LostReclaimRepliesCountAsOneDelivery(t *testing.T) {
	t.Parallel()
	const lost = taskqueue.DefaultMaxDeliveries + 1
	proxy, through, plain := behindProxy(t)
	id := publish(t, plain, "p")
	testkit.Must(t, plain.XGroupCreate(t.Context(), tasksKey, taskqueue.DefaultGroup, "0").Err())
	read := redis.XReadGroupArgs{Group: taskqueue.DefaultGroup, Consumer: "dead", Streams: []string{tasksKey, ">"}}
	testkit.Must(t, plain.XReadGroup(t.Context(), &read).Err())
	reclaiming := taskqueue.ReclaimArgs{ // caches the script
		Stream: tasksKey, DeadStream: deadKey, Group: taskqueue.DefaultGroup, Consumer: "other", Visibility: time.Hour, Count: 1, MaxDeliveries: 1,
	}
	q, err := taskqueue.NewQueue(plain)
	testkit.Must(t, err)
	_, err = q.Reclaim(t.Context(), reclaiming)
	testkit.Must(t, err)
	long := time.Hour.Milliseconds() // how long the dead consumer has been silent
	testkit.Must(t, plain.Do(t.Context(), "XCLAIM", tasksKey, taskqueue.DefaultGroup, "dead", 0, id, "IDLE", long, "RETRYCOUNT", 1, "JUSTID").Err())
	proxy.DropReply(lost, scriptCallWith(deadKey), faultproxy.ThenReset)
	var l journal
	start(t, through, l.deliveries)
	testkit.Eventually(t, "the task is done", func() bool { return idle(t, plain) })
	if l.count("run 2") != 1 || stats(t, plain).Dead != 0 {
		t.Errorf("log %q, %d dead letters; want the second delivery", l.all(), stats(t, plain).Dead)
	}
}

// If the reply to a publish is lost, Publish returns ErrUnknown and does not retry by itself. If the caller then publishes
// again, the task is added a second time unless it has a deduplication key.
func TestLostReply_PublishReturnsErrUnknown(t *testing.T) {
	t.Parallel()
	publishes := map[string]struct {
		opts        []taskqueue.PublishOption
		after       string // the reply to the first command that contains this is lost
		once, twice int64
	}{
		"plain":   {nil, "xadd", 1, 2},
		"delayed": {[]taskqueue.PublishOption{taskqueue.Delay(time.Hour)}, "d-", 1, 2},
		"keyed":   {[]taskqueue.PublishOption{taskqueue.Dedupe("k", time.Hour)}, "dedupe:k", 1, 1},
		"both":    {[]taskqueue.PublishOption{taskqueue.Dedupe("k", time.Hour), taskqueue.Delay(time.Hour)}, "dedupe:k", 1, 1},
	}
	for name, tc := range publishes {
		t.Run(name, func(t *testing.T) {
			proxy, through, plain := behindProxy(t)
			p := producer(t, through)
			there := func() int64 {
				return plain.XLen(t.Context(), tasksKey).Val() + plain.ZCard(t.Context(), delayedKey).Val()
			}
			_, _ = p.Publish(t.Context(), "warm", taskqueue.Dedupe("warm", time.Hour)) // caches the script
			testkit.Must(t, plain.Del(t.Context(), tasksKey).Err())
			proxy.DropReply(1, faultproxy.Containing(tc.after), faultproxy.ThenReset)
			if _, err := p.Publish(t.Context(), "p", tc.opts...); !errors.Is(err, taskqueue.ErrUnknown) {
				t.Fatalf("error %v, want ErrUnknown", err)
			}
			if n := there(); n != tc.once {
				t.Errorf("%d tasks are there, want %d", n, tc.once)
			}
			r, err := p.Publish(t.Context(), "p", tc.opts...)
			if err != nil || r.Already != (tc.once == tc.twice) || r.ID == "" {
				t.Errorf("repeated Publish() = %+v, %v; want an ID, and Already only with a deduplication key", r, err)
			}
			if n := there(); n != tc.twice {
				t.Errorf("%d tasks are there after the repeat, want %d", n, tc.twice)
			}
		})
	}
	t.Run("many", func(t *testing.T) {
		proxy, through, plain := behindProxy(t)
		proxy.DropReply(1, faultproxy.Named("eval"), faultproxy.ThenReset)
		if _, err := producer(t, through).PublishMany(t.Context(), []string{"a", "b"}); !errors.Is(err, taskqueue.ErrUnknown) {
			t.Errorf("error %v, want ErrUnknown", err)
		}
		if n := plain.XLen(t.Context(), tasksKey).Val(); n != 2 {
			t.Errorf("%d tasks are there, want both", n)
		}
	})
}

// If the server is unreachable for longer than the visibility timeout, the handlers' contexts are canceled, even if the
// client's read timeout is longer.
func TestConsumer_CancelsHandlersWhenServerIsUnreachable(t *testing.T) {
	t.Parallel()
	proxy, _, plain := behindProxy(t)
	through := client(t, &redis.Options{Addr: proxy.Addr(), ReadTimeout: time.Hour})
	var l journal
	publish(t, plain, "p")
	began := make(chan struct{}, 10)
	start(t, through, func(ctx context.Context, task taskqueue.Task[string]) error {
		began <- struct{}{}
		if task.Deliveries > 1 || task.ID != task.Attempt.ID {
			return nil
		}
		<-ctx.Done()
		l.add("%v", context.Cause(ctx))
		return ctx.Err()
	}, taskqueue.WithVisibility(stallProofVisibility))
	receive(t, began)
	proxy.Hold(faultproxy.Both)
	testkit.Eventually(t, "the handler's context is canceled", func() bool { return l.count(taskqueue.ErrAttemptLost.Error()) == 1 })
	proxy.Release(faultproxy.Both)
	testkit.Eventually(t, "the task has run again", func() bool { return idle(t, plain) })
}
