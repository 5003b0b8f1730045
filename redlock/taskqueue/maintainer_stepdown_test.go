package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// An instance runs a Maintainer with the default election, until stop is called or the test ends.
type instance struct {
	*leader.Elector
	// terms counts the terms that have ended.
	terms atomic.Int64
	stop  func()
}

func runInstance(t *testing.T, locker *redlock.Locker, c redis.UniversalClient, opts ...taskqueue.MaintainerOption) *instance {
	t.Helper()
	i := new(instance)
	var err error
	i.Elector, err = leader.New(locker, "mail", leader.WithEnded(func(leader.Ended) { i.terms.Add(1) }))
	testkit.Must(t, err)
	m, err := taskqueue.NewMaintainer(c, queue, i.Elector, opts...)
	testkit.Must(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(t.Context()) })
	i.stop = func() {
		_ = i.Close()
		running.Wait()
	}
	t.Cleanup(i.stop)
	return i
}

func (i *instance) leads() bool { return i.IsLeader(context.Background()) == nil }

// works reports whether the instance leads, and has acted on the queue in its term.
func (i *instance) works(t *testing.T, c *redis.Client) bool {
	term, leads := i.Term()
	return leads && stats(t, c).Token == term.Token
}

// inVirtualTime runs test with a real data server. Virtual time stands still while a command is in flight.
func inVirtualTime(t *testing.T, test func(t *testing.T, locks *redlocktest.Locker, c *redis.Client)) {
	t.Helper()
	addr := quorumtest.RedisServer(t).Addr()
	synctest.Test(t, func(t *testing.T) {
		test(t, redlocktest.New(t), client(t, &redis.Options{Addr: addr, ReadTimeout: time.Minute}))
	})
}

// faulty returns a client of the server of c. While broken is true, fault decides about each command: it may return an error.
func faulty(t *testing.T, c *redis.Client, broken *atomic.Bool, fault func(redis.Cmder) error) *redis.Client {
	c = client(t, &redis.Options{Addr: c.Options().Addr, ReadTimeout: time.Minute})
	c.AddHook(commandHook(func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
		if broken.Load() {
			if err := fault(cmd); err != nil {
				cmd.SetErr(err)
				return err
			}
		}
		return next(ctx, cmd)
	}))
	return c
}

func unreachable(redis.Cmder) error { return errors.New("no route to host") }

func TestMaintainer_StepsDownAfterTenSecondsWithoutSuccess(t *testing.T) {
	for name, fault := range map[string]func(*testing.T, redis.Cmder) error{
		"every command fails": func(_ *testing.T, cmd redis.Cmder) error { return unreachable(cmd) },
		"only scripts fail": func(_ *testing.T, cmd redis.Cmder) error {
			if strings.HasPrefix(cmd.Name(), "eval") {
				return errors.New("READONLY")
			}
			return nil
		},
		"a command hangs and ignores its context": func(t *testing.T, _ redis.Cmder) error {
			<-t.Context().Done()
			return t.Context().Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, locks *redlocktest.Locker, c *redis.Client) {
				var broken atomic.Bool
				first := runInstance(t, locks.Locker, faulty(t, c, &broken, func(cmd redis.Cmder) error { return fault(t, cmd) }),
					taskqueue.WithHousekeeping(time.Second))
				time.Sleep(500 * time.Millisecond)
				second := runInstance(t, locks.Elsewhere(), c)
				time.Sleep(30 * time.Second)
				broken.Store(true)
				if time.Sleep(10 * time.Second); !first.leads() || first.terms.Load() > 0 {
					t.Error("the leader has stepped down before its work had failed for ten seconds")
				}
				if time.Sleep(time.Second); !second.works(t, c) {
					t.Error("the healthy instance has not taken over after eleven seconds")
				}
				testkit.Must(t, first.Healthy(0))
			})
		})
	}
}

func TestMaintainer_KeepsRoleThroughShortFailureWithLongTick(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, locks *redlocktest.Locker, c *redis.Client) {
		var broken atomic.Bool
		broken.Store(true)
		i := runInstance(t, locks.Locker, faulty(t, c, &broken, unreachable), taskqueue.WithTick(time.Minute))
		time.Sleep(5 * time.Second)
		broken.Store(false)
		if time.Sleep(5 * time.Minute); i.terms.Load() > 0 || !i.works(t, c) {
			t.Errorf("%d terms have ended, want the first one to go on", i.terms.Load())
		}
	})
}

func TestMaintainer_NeitherFlapsNorBacksOffIfAllInstancesFail(t *testing.T) {
	for _, n := range []int{1, 3} {
		inVirtualTime(t, func(t *testing.T, locks *redlocktest.Locker, c *redis.Client) {
			var broken atomic.Bool
			broken.Store(true)
			var all []*instance
			for range n {
				all = append(all, runInstance(t, locks.Elsewhere(), faulty(t, c, &broken, unreachable)))
			}
			time.Sleep(5 * time.Minute)
			broken.Store(false)
			time.Sleep(2 * time.Second)
			terms, works := int64(0), false
			for _, i := range all {
				terms, works = terms+i.terms.Load(), works || i.works(t, c)
			}
			if terms < 25 || terms > 30 || !works {
				t.Errorf("%d instances: %d terms in five minutes, want 25 to 30; the work has resumed after 2 s: %v", n, terms, works)
			}
		})
	}
}

func TestLead_PassesPanicOfScheduleToItsCaller(t *testing.T) {
	t.Parallel()
	m := maintainer(t, newClient(t), taskqueue.WithCron("bad", taskqueue.Every(time.Millisecond), func(time.Time) string { panic("in a schedule") }))
	defer func() {
		if got := recover(); got != "in a schedule" {
			t.Errorf("recovered %v, want the schedule's panic", got)
		}
	}()
	t.Errorf("Lead has returned %v", m.Lead(t.Context(), leader.Term{Token: 1}))
}

// The leader's connections to the data server are refused or go silent, while it still reaches the lock servers. The short form is
// TestMaintainer_StepsDownAfterTenSecondsWithoutSuccess.
func TestProveMaintainer_TicksResumeAfterLeaderIsCutOff(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	var trials sync.WaitGroup
	defer trials.Wait()
	for trial := range 10 {
		trials.Go(func() {
			t.Run(fmt.Sprint(trial), func(t *testing.T) {
				c, locks := newClient(t), redlocktest.New(t)
				proxy, err := faultproxy.Start(c.Options().Addr, 1)
				testkit.Must(t, err)
				defer proxy.Close()
				ticks := func() int64 { return c.XLen(t.Context(), tasksKey).Val() }
				runInstance(t, locks.Locker, client(t, &redis.Options{Addr: proxy.Addr()}), reportSchedule(time.Second))
				testkit.Eventually(t, "the first leader has added a task", func() bool { return ticks() > 0 })
				second := runInstance(t, locks.Elsewhere(), c, reportSchedule(time.Second))
				if trial%2 == 0 {
					proxy.Hold(faultproxy.ToServer)
				} else {
					proxy.Refuse(true)
					proxy.Reset()
				}
				cut, before := time.Now(), ticks()
				for ticks() <= before+1 {
					if <-time.After(50 * time.Millisecond); time.Since(cut) > 30*time.Second {
						t.Fatal("no tick was added for 30 s")
					}
				}
				took := time.Since(cut)
				testkit.Eventually(t, "the new leader has caught up", func() bool { return ticks() > before+int64(took/time.Second) })
				second.stop()
				t.Logf("ticks resumed after %v; %d ticks without a gap", took.Round(100*time.Millisecond), checkTicks(t, c, 1000))
			})
		})
	}
}
