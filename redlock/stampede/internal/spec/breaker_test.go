package spec_test

// This file has the faults that must not get a working server skipped. hang_test.go has those that must.

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// noHooks implements the parts of a go-redis hook that the tests do not need.
type noHooks struct{}

func (noHooks) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (noHooks) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

// silentKey is a hook that lets every pipeline time out that has the key unreadable, as a proxy with a dead backend would.
type silentKey struct{ noHooks }

const unreadable = "unreadable"

func (silentKey) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if !strings.Contains(fmt.Sprint(cmds), unreadable) {
			return next(ctx, cmds)
		}
		time.Sleep(300 * time.Millisecond)
		for _, cmd := range cmds {
			cmd.SetErr(os.ErrDeadlineExceeded)
		}
		return os.ErrDeadlineExceeded
	}
}

func TestOneBadKey_DoesNotAffectOtherKeys(t *testing.T) {
	for name, tc := range map[string]struct {
		key   string
		fault func(*world)
	}{
		"it cannot be locked":                       {unlockable, func(*world) {}},
		"it cannot be locked, and one node is down": {unlockable, func(w *world) { w.locks[0].Kill(true) }},
		"it cannot be read":                         {unreadable, func(*world) {}},
		"it has failed in an outage of the lock nodes": {unlockable, func(w *world) {
			w.freezeLocks()
			time.AfterFunc(1500*time.Millisecond, func() { w.locks[0].Resume(); w.locks[1].Resume() })
		}},
		"it has failed in an outage of the data server": {unreadable, func(w *world) {
			w.killData()
			time.AfterFunc(1500*time.Millisecond, w.heal)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.hasHash = true
				client := w.client()
				client.AddHook(silentKey{})
				c := w.cacheOn(client, stampede.WithUnavailable(stampede.FailClosed))
				tc.fault(w)
				if got := requests(6, 350*time.Millisecond, func(int) string { return w.get(c, tc.key) }); got["ErrUnavailable"] != 6 {
					t.Errorf("the bad key got %v, want only ErrUnavailable", got)
				}
				w.every(time.Millisecond, func() { w.get(c, tc.key) })
				if got := requests(50, 10*time.Millisecond, func(i int) string { return w.get(c, fmt.Sprint(i)) }); got["new"] != 50 {
					t.Errorf("other keys got %v, want only values", got)
				}
			})
		})
	}
}

// readMany reads n different keys at once, and returns a function that waits for these reads and counts their failures.
func (w *world) readMany(c *stampede.Cache[string], n int) (wait func() (failed int)) {
	var reads sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		reads.Go(func() { _, _, errs[i] = c.Get(w.t.Context(), fmt.Sprint(i)) })
		time.Sleep(time.Microsecond)
	}
	return func() (failed int) {
		reads.Wait()
		for _, err := range errs {
			if err != nil {
				failed++
			}
		}
		return failed
	}
}

// One event fails all reads that are in flight. Reads that wait for a connection, and later ones, must work.
func TestOneEvent_DoesNotGetAServerSkipped(t *testing.T) {
	const inFlight = 12 // the most that a Cache sends at once
	for name, tc := range map[string]struct {
		reads int
		event func(*world)
	}{
		"a reset of three reads":    {3, func(w *world) { w.link.Reset() }},
		"a reset with queued reads": {40, func(w *world) { w.link.Reset() }},
		"a stall of one timeout":    {inFlight, func(w *world) { time.Sleep(w.timeout) }},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				c := w.cache(stampede.WithUnavailable(stampede.RequireClaim))
				testkit.Must(t, c.Put(w.t.Context(), key, "old", 0))
				w.readMany(c, tc.reads)() // opens the connections
				w.link.Hold(faultproxy.ToClient)
				wait := w.readMany(c, tc.reads)
				time.Sleep(time.Millisecond)
				tc.event(w)
				w.link.Release(faultproxy.ToClient)
				if failed, want := wait(), min(tc.reads, inFlight); failed != want {
					t.Errorf("%d reads have failed, want the %d in flight", failed, want)
				}
				if got := requests(100, time.Millisecond, func(int) string { return w.get(c, key) }); got["old"] != 100 {
					t.Errorf("later calls got %v, want only hits", got)
				}
			})
		})
	}
}

// go-redis cannot check an idle TLS connection, so after a reset each connection of the pool fails one request.
func TestOneReset_OfIdleTLSConnectionsDoesNotGetAServerSkipped(t *testing.T) {
	simulate(t, func(w *world) {
		c := w.cacheOn(w.clientLikeTLS())
		w.readMany(c, 12)()
		w.link.Reset()
		for range 100 {
			if got := w.peek(w.t.Context(), c); strings.Contains(got, "skipped") {
				t.Fatal(got)
			}
			time.Sleep(100 * time.Microsecond)
		}
	})
}

func TestShortOutage_IsOverSoonAfterTheServerIsBack(t *testing.T) {
	simulate(t, func(w *world) {
		c := w.cache(stampede.WithUnavailable(stampede.RequireClaim))
		w.killData()
		requests(5, time.Millisecond, func(int) string { return w.get(c, key) })
		w.heal()
		time.Sleep(10 * time.Millisecond)
		if got := w.get(c, key); got != "new" {
			t.Errorf("got %s 10 ms after an outage of 5 ms, want new", got)
		}
	})
}
