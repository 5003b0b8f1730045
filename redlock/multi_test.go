package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// goAcquireAll calls AcquireAll in a goroutine, and fails the test if that call fails.
func goAcquireAll(t *testing.T, l *redlock.Locker, names []string, opts ...redlock.AcquireOption) <-chan *redlock.Leases {
	got := make(chan *redlock.Leases)
	go func() {
		leases, err := l.AcquireAll(context.Background(), names, opts...)
		if err != nil {
			t.Error(err)
		}
		got <- leases
	}()
	return got
}

func TestAcquireAll_ReturnsLeaseForEachName(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l := f.locker()
		leases, err := l.AcquireAll(t.Context(), []string{"b", "a", "b", "c"})
		testkit.Must(t, err)
		for _, name := range []string{"a", "b", "c"} {
			lease := leases.Of(name)
			if lease == nil || lease.Name() != name || !lease.Valid() || lease.Token() == 0 {
				t.Errorf("Of(%q) is %v, want a valid lease with a token", name, lease)
			}
		}
		if other := leases.Of("d"); other != nil {
			t.Errorf("Of(d) is %v, want nil", other)
		}
		if !leases.Valid() || leases.Remaining() < redlock.DefaultTTL*9/10 || leases.Context().Err() != nil {
			t.Errorf("Remaining() = %v, Context().Err() = %v; want nearly the TTL, and nil", leases.Remaining(), leases.Context().Err())
		}
		if n := len(l.Leases()); n != 3 || l.Stats().Held != 3 || l.Stats().Acquired != 3 {
			t.Errorf("the Locker has %d leases, stats %+v, want 3", n, l.Stats())
		}
		mustRelease(t, leases)
		if leases.Valid() || !errors.Is(context.Cause(leases.Context()), redlock.ErrReleased) {
			t.Errorf("after Release: Valid() = %t, cause %v; want false and ErrReleased", leases.Valid(), context.Cause(leases.Context()))
		}
		mustRelease(t, leases)
		f.wantNoKeys()
	})
}

// AcquireAll acquires names in sorted order. While it waits for "m", it holds "a", but other clients can still get "z".
func TestAcquireAll_WhileWaitingHoldsOnlyNamesThatSortEarlier(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		held := mustTry(t, other, "m")
		got := goAcquireAll(t, l, []string{"z", "m", "a"}, redlock.WithoutRenewal())
		sleep(3 * redlock.DefaultTTL) // "a" is renewed meanwhile
		if _, err := other.TryAcquire(t.Context(), "a"); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("TryAcquire(a) while AcquireAll holds a and waits for m: %v, want ErrHeld", err)
		}
		mustRelease(t, mustTry(t, other, "z"))
		mustRelease(t, held)
		leases := <-got
		if left := leases.Remaining(); left < redlock.DefaultTTL/2 {
			t.Errorf("the leases are valid for %v, want at least half of the TTL", left)
		}
		if stats := l.Stats(); stats.Lost > 0 {
			t.Errorf("%d leases were lost while the call waited", stats.Lost)
		}
		sleep(redlock.DefaultTTL)
		if leases.Valid() {
			t.Error("leases without renewal are still valid after their TTL")
		}
		_ = leases.Release(t.Context())
		f.wantNoKeys()
	})
}

// AcquireAll gets "a" at once, and then has to wait for "b". Before it returns, it must extend the lease on "a" if that
// lease has less than MinValidity left. The MaxHold of both leases starts only when AcquireAll returns.
func TestAcquireAll_ExtendsEarlyLeasesBeforeReturning(t *testing.T) {
	const least = redlock.DefaultTTL * 9 / 10
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		held := mustTry(t, other, "b")
		time.AfterFunc(3*time.Second, func() { _ = held.Release(context.Background()) })
		leases, err := l.AcquireAll(t.Context(), []string{"a", "b"}, redlock.WithMinValidity(least), redlock.WithMaxHold(redlock.DefaultTTL))
		testkit.Must(t, err)
		if left := leases.Remaining(); left < least {
			t.Errorf("the leases are valid for %v, want at least %v", left, least)
		}
		sleep(redlock.DefaultTTL - time.Millisecond)
		if !leases.Valid() {
			t.Error("the MaxHold of a lease has begun before the call returned")
		}
		_ = leases.Release(t.Context())
	})
}

// When AcquireAll times out and releases the locks that it has collected, a waiter for one of them is woken at once.
func TestAcquireAll_TimeoutWakesWaitersOfCollectedLocks(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, holder, waiter := f.locker(), f.locker(), f.locker()
		mustTry(t, holder, "b")
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			go func() { _, _ = l.AcquireAll(ctx, []string{"a", "b"}) }()
			sleep(time.Second)
			lease := mustAcquire(t, waiter, "a")
			ended, _ := ctx.Deadline()
			if late := time.Since(ended); late < 0 || late > 100*time.Millisecond {
				t.Errorf("the waiter got the lock %v after AcquireAll timed out, want 0 to 100ms", late)
			}
			cancel()
			mustRelease(t, lease)
		}
	})
}

// However a call for several names fails, it releases all locks that it has collected.
func TestAcquireAll_FailureLeavesNoKeys(t *testing.T) {
	names := []string{"a", "b", "c", "d"}
	for _, taken := range names {
		for end, run := range map[string]func(t *testing.T, f *fleet, l *redlock.Locker) error{
			"ctx": func(t *testing.T, _ *fleet, l *redlock.Locker) error {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err := l.AcquireAll(ctx, names, redlock.WithMinHold(20*time.Second))
				wantIs(t, "AcquireAll", err, context.DeadlineExceeded)
				return err
			},
			"MaxWait": func(t *testing.T, _ *fleet, l *redlock.Locker) error {
				began := time.Now()
				_, err := l.AcquireAll(t.Context(), names, redlock.WithMaxWait(time.Minute))
				if took := time.Since(began).Round(time.Second); took != time.Minute {
					t.Errorf("AcquireAll with a MaxWait of a minute took %v", took)
				}
				return err
			},
			"no wait": func(t *testing.T, _ *fleet, l *redlock.Locker) error {
				_, err := l.AcquireAll(t.Context(), names, redlock.WithMaxWait(0))
				return err
			},
			"try": func(t *testing.T, _ *fleet, l *redlock.Locker) error {
				_, err := l.TryAcquireAll(t.Context(), names, redlock.WithMinHold(20*time.Second))
				return err
			},
		} {
			t.Run(end+", held "+taken, func(t *testing.T) {
				inBubble(t, func(t *testing.T, f *fleet) {
					l, other := f.locker(), f.locker()
					lease := mustTry(t, other, taken)
					held, isHeld := errors.AsType[*redlock.HeldError](run(t, f, l))
					if !isHeld || held.Name != taken {
						t.Errorf("the error is %v, want one about %q", held, taken)
					}
					mustRelease(t, lease)
					f.wantNoKeys()
				})
			})
		}
	}
}

// A panic in a hook or in DoAll's function reaches the caller, and leaves no lock held.
func TestAcquireAll_PanicReleasesAllLocks(t *testing.T) {
	names := []string{"a", "b", "c"}
	recovered := func(do func()) (cause any) {
		defer func() { cause = recover() }()
		do()
		return nil
	}
	inBubble(t, func(t *testing.T, f *fleet) {
		hooked := f.locker(redlock.WithHooks(redlock.Hooks{Acquired: func(e redlock.AcquiredEvent) {
			if e.Name == "b" {
				panic("hook")
			}
		}}))
		if cause := recovered(func() { _, _ = hooked.AcquireAll(t.Context(), names) }); cause != "hook" {
			t.Errorf("AcquireAll with a panicking hook: recovered %v, want the hook's panic", cause)
		}
		f.wantNoKeys()
		l := f.locker()
		if cause := recovered(func() {
			_ = l.DoAll(t.Context(), names, func(context.Context, *redlock.Leases) error { panic("work") })
		}); cause != "work" {
			t.Errorf("DoAll with a panicking function: recovered %v, want the function's panic", cause)
		}
		f.wantNoKeys()
	})
}

// If AcquireAll loses one lock while it waits for another, it acquires the lost lock again.
func TestAcquireAll_ReacquiresLockLostWhileWaiting(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		held := mustTry(t, other, "b")
		got := goAcquireAll(t, l, []string{"a", "b"})
		sleep(time.Second)
		for _, lease := range l.Leases() { // as redlock release --force does
			taken, err := other.Resume(t.Context(), lease.Ticket())
			testkit.Must(t, err)
			mustRelease(t, taken)
		}
		sleep(redlock.DefaultTTL)
		mustRelease(t, held)
		leases := <-got
		if !leases.Valid() || !leases.Of("a").Valid() {
			t.Error("a returned lease is not valid")
		}
		if _, err := other.TryAcquire(t.Context(), "a"); !errors.Is(err, redlock.ErrHeld) {
			t.Errorf("TryAcquire(a): %v, want ErrHeld", err)
		}
	})
}

// Leases.Context is canceled no later than the context of the first lease that ends, and with the same cause.
func TestLeasesContext_CanceledWhenAnyLeaseEnds(t *testing.T) {
	names := []string{"a", "b", "c"}
	for _, first := range names {
		t.Run(first, func(t *testing.T) {
			inBubble(t, func(t *testing.T, f *fleet) {
				leases := mustTryAll(t, f.locker(), names)
				var late atomic.Bool
				context.AfterFunc(leases.Of(first).Context(), func() { late.Store(leases.Context().Err() == nil) })
				mustRelease(t, leases.Of(first))
				synctest.Wait()
				if leases.Context().Err() == nil || late.Load() || leases.Valid() {
					t.Errorf("after releasing %q: Context().Err() = %v, canceled late: %t, Valid() = %t; want an error, false and false",
						first, leases.Context().Err(), late.Load(), leases.Valid())
				}
				mustRelease(t, leases)
				f.wantNoKeys()
			})
		})
	}
}

func TestDoAll_ReportsLossOrCancellation(t *testing.T) {
	type test struct {
		work func(ctx context.Context, endParent func()) error
		want error
	}
	tests := map[string]test{
		"losing a lease cancels the work":       {func(ctx context.Context, _ func()) error { return awaitCause(ctx) }, redlock.ErrLost},
		"a loss that the work has not noticed":  {func(context.Context, func()) error { sleep(2 * time.Second); return nil }, redlock.ErrLost},
		"canceling the parent cancels the work": {func(ctx context.Context, end func()) error { end(); return awaitCause(ctx) }, context.Canceled},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		parent, end := context.WithCancel(t.Context())
		defer end()
		err := f.locker().DoAll(t.Context(), []string{"b", "a"}, func(ctx context.Context, _ *redlock.Leases) error {
			return tc.work(ctx, end)
		}, redlock.WithMaxHold(time.Second), redlock.WithParent(parent))
		wantIs(t, "DoAll", err, tc.want)
		f.wantNoKeys()
	})
}

// Calls for overlapping sets of names never deadlock, in whatever order they list the names.
func TestDoAll_OverlappingNamesDoNotDeadlock(t *testing.T) {
	all := []string{"a", "b", "c", "d", "e", "f"}
	inBubbles(t, map[string]bool{"in one process": true, "in several": false}, func(t *testing.T, f *fleet, shared bool) {
		var (
			calls sync.WaitGroup
			held  [6]atomic.Int32
		)
		one := f.locker()
		for caller := range 8 {
			l := one
			if !shared {
				l = f.locker()
			}
			calls.Go(func() {
				dice := rand.New(rand.NewPCG(1, uint64(caller)))
				for range 20 {
					names := slices.Clone(all)
					dice.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
					names = names[:1+dice.IntN(5)]
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					err := l.DoAll(ctx, names, func(context.Context, *redlock.Leases) error {
						for _, name := range names {
							if held[name[0]-'a'].Add(1) != 1 {
								t.Errorf("%q has two holders", name)
							}
						}
						sleep(2 * time.Millisecond)
						for _, name := range names {
							held[name[0]-'a'].Add(-1)
						}
						return nil
					})
					cancel()
					if err != nil {
						t.Errorf("DoAll(%q): %v", names, err)
						return
					}
				}
			})
		}
		calls.Wait()
		f.wantNoKeys()
	})
}

// A waiter gets four locks that are released together as quickly as it gets a single lock.
func TestAcquireAll_WaitsNoLongerForFourLocksThanForOne(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.each(5, func(node *memnode.Node) { node.Delay(time.Millisecond, time.Millisecond) })
		holder, waiter := f.locker(), f.locker()
		handOver := func(names ...string) time.Duration {
			leases, err := holder.AcquireAll(t.Context(), names)
			testkit.Must(t, err)
			var (
				next sync.WaitGroup
				got  time.Time
			)
			next.Go(func() {
				err := waiter.DoAll(t.Context(), names, func(context.Context, *redlock.Leases) error {
					got = time.Now()
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
			sleep(100 * time.Millisecond)
			released := time.Now()
			mustRelease(t, leases)
			next.Wait()
			return got.Sub(released)
		}
		one, four := handOver("one"), handOver("a", "b", "c", "d")
		if four > one {
			t.Errorf("the waiter got four locks after %v, want no later than one lock (%v)", four, one)
		}
	})
}

// Two goroutines keep handing the lock "b" to each other, so its holder changes all the time. TryAcquireAll must treat
// that lock as held, and return ErrHeld instead of retrying.
func TestProveTryAcquireAll_ReturnsErrHeldWhileHoldersChange(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 2 {
			go func() {
				for ctx.Err() == nil {
					_ = other.Do(ctx, "b", func(context.Context, *redlock.Lease) error {
						sleep(time.Millisecond)
						return nil
					})
				}
			}()
		}
		sleep(time.Second)
		began := time.Now()
		_, err := l.TryAcquireAll(t.Context(), []string{"a", "b"})
		if took := time.Since(began); !errors.Is(err, redlock.ErrHeld) || took > 100*time.Millisecond {
			t.Errorf("TryAcquireAll: %v after %v, want ErrHeld soon", err, took)
		}
		cancel()
		f.wantNoKeys()
	})
}

// Of several concurrent TryAcquireAll calls with overlapping names, at least one gets all of its names.
func TestProveTryAcquireAll_OneOfConcurrentCallsSucceeds(t *testing.T) {
	sets := [][]string{{"a", "b"}, {"b", "c"}, {"c", "a"}, {"a", "b", "c"}}
	inBubble(t, func(t *testing.T, f *fleet) {
		dice := rand.New(rand.NewPCG(1, 2))
		lockers := make([]*redlock.Locker, len(sets))
		for i := range lockers {
			lockers[i] = f.locker()
		}
		for _, node := range f.nodes {
			node.Delay(time.Millisecond, time.Millisecond)
		}
		for round := range 300 {
			var (
				calls sync.WaitGroup
				won   atomic.Int32
			)
			for i, names := range sets {
				late := time.Duration(dice.IntN(8000)) * time.Microsecond // so that some calls see keys that a failed call is about to remove
				calls.Go(func() {
					sleep(late)
					leases, err := lockers[i].TryAcquireAll(t.Context(), names)
					if err == nil {
						won.Add(1)
						sleep(time.Second)
						_ = leases.Release(t.Context())
					} else if !errors.Is(err, redlock.ErrHeld) {
						t.Errorf("TryAcquireAll(%q): %v", names, err)
					}
				})
			}
			calls.Wait()
			if won.Load() == 0 {
				t.Errorf("round %d: no call got all of its names, want at least one", round)
			}
		}
	})
}

// A nested call that needs a lock which its caller already holds would deadlock. It returns a ConfigError at once, before it
// waits for any of its other names.
func TestDoAll_DetectsSelfDeadlock(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, other := f.locker(), f.locker()
		mustTry(t, other, "a")
		idle := func(context.Context, *redlock.Leases) error { return errors.New("ran") }
		for name, call := range map[string]func() error{
			"DoAll within Do": func() error {
				return l.Do(t.Context(), "b", func(ctx context.Context, _ *redlock.Lease) error {
					return l.DoAll(ctx, []string{"a", "b"}, idle)
				})
			},
			"Do within DoAll": func() error {
				return l.DoAll(t.Context(), []string{"b", "c"}, func(ctx context.Context, _ *redlock.Leases) error {
					return l.Do(ctx, "b", func(context.Context, *redlock.Lease) error { return errors.New("ran") })
				})
			},
			"with the common context": func() error {
				leases := mustTryAll(t, l, []string{"b", "c"})
				defer leases.Release(context.Background())
				return l.DoAll(leases.Context(), []string{"c", "d"}, idle)
			},
		} {
			began := time.Now()
			_, is := errors.AsType[*redlock.ConfigError](call())
			if took := time.Since(began); !is || took > time.Second {
				t.Errorf("%s: got a ConfigError: %t, after %v; want one within a second", name, is, took)
			}
		}
	})
}

func TestAcquireAll_RejectsInvalidNamesBeforeAnyAttempt(t *testing.T) {
	many := make([]string, redlock.MaxNames+1)
	for i := range many {
		many[i] = fmt.Sprint("n", i)
	}
	type test struct {
		names []string
		opts  []redlock.AcquireOption
		want  string
	}
	tests := map[string]test{
		"none":            {nil, nil, "no names"},
		"an empty one":    {[]string{"a", "", "b"}, nil, "name 2 of 3"},
		"a reserved one":  {[]string{"a", "b", "redlock:x"}, nil, `"redlock:x"`},
		"too many":        {many, nil, "129 different names exceed the limit of 128"},
		"a bad option":    {[]string{"a", "b"}, []redlock.AcquireOption{redlock.WithTTL(time.Hour)}, "1h0m0s"},
		"several at once": {[]string{"", "redlock:x"}, nil, `"redlock:x"`},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.locker()
		_, waited := l.AcquireAll(t.Context(), tc.names, tc.opts...)
		_, tried := l.TryAcquireAll(t.Context(), tc.names, tc.opts...)
		done := l.DoAll(t.Context(), tc.names, func(context.Context, *redlock.Leases) error { return nil }, tc.opts...)
		for _, err := range []error{waited, tried, done} {
			wantInvalidConfig(t, err, tc.want)
		}
		if n := l.Stats().Attempts; n != 0 {
			t.Errorf("Stats.Attempts = %d, want 0", n)
		}
	})
	inBubble(t, func(t *testing.T, f *fleet) {
		leases := mustTryAll(t, f.locker(), append(many[:redlock.MaxNames], many[:5]...))
		mustRelease(t, leases)
		f.wantNoKeys()
	})
}

// A callbackContext calls happens whenever its Done method is called. A test uses it as the parent context of a lease, to
// run code at the moment when the lease's context is derived from the parent.
type callbackContext struct {
	context.Context
	happens func()
}

func (s *callbackContext) Done() <-chan struct{} {
	s.happens()
	return s.Context.Done()
}

// A lease expires just before AcquireAll would return, so AcquireAll starts over. It must first delete the keys of the
// expired lease. Otherwise it would wait for its own keys to expire.
func TestAcquireAll_RemovesKeysOfLeaseLostAtLastMoment(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		clk := clock.NewSkewed(f.clock)
		l := f.locker(redlock.WithClock(clk))
		lose := sync.OnceFunc(func() {
			clk.Suspend(redlock.DefaultTTL)
			if n := len(l.Leases()); n > 0 {
				t.Errorf("%d leases are left after their TTL", n)
			}
		})
		start := time.Now()
		leases, err := l.AcquireAll(t.Context(), []string{"a", "b"}, redlock.WithParent(&callbackContext{t.Context(), lose}))
		testkit.Must(t, err)
		if took := time.Since(start); took > time.Second || l.Stats().Lost == 0 {
			t.Errorf("the call took %v after it had lost %d leases, want less than a second, and one at least", took, l.Stats().Lost)
		}
		_ = leases.Release(t.Context())
		f.wantNoKeys()
	})
}
