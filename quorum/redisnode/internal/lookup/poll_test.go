package lookup

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
)

// slowReply is longer than a lookup's patience with the listed and the learned addresses together.
const slowReply = 2500 * time.Millisecond

// failedOver is the network after a failover from p1 to p2.
var failedOver = network{"a": own("p2", 2), "b": own("p2", 2), "c": own("p2", 2)}

// slowDown makes the servers at the given addresses reply after delay, and all others at once. Each letter is an address.
func (f *testFinder) slowDown(addresses string, delay time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delays = make(map[string]time.Duration)
	for _, addr := range addresses {
		f.delays[string(addr)] = delay
	}
}

func (f *testFinder) countRunning() int {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.running
}

func (f *testFinder) refresh() *Candidate {
	c, join := f.Refresh(f.t.Context())
	join()
	return c
}

func (f *testFinder) wantNext(addr string, after time.Duration) {
	f.t.Helper()
	began := time.Now()
	if c, took := f.next(), time.Since(began).Truncate(time.Millisecond); c.Addr != addr || took != after {
		f.t.Errorf("found %v after %v, want %s after %v", c, took, addr, after)
	}
}

// The primary p1 has died. The client retries either at once, or only after all requests of its previous lookup have finished.
func TestFinder_HearsSlowServersAfterAFailover(t *testing.T) {
	for name, tc := range map[string]struct {
		now  network
		slow string
	}{
		"all are slow":                        {failedOver, "abc"},
		"a fast one is outdated":              {network{"a": own("p1", 1), "b": own("p2", 2), "c": own("p2", 2)}, "bc"},
		"a fast majority is outdated":         {network{"a": own("p1", 1), "b": own("p1", 1), "c": own("p2", 2)}, "c"},
		"a fast one is foreign":               {network{"a": foreign("f"), "b": own("p2", 2)}, "b"},
		"one is outdated, and one hangs":      {network{"a": own("p1", 1), "b": silent, "c": own("p2", 2)}, "c"},
		"only a slow learned one knows":       {network{"a": own("p1", 1), "b": own("p1", 1), "c": own("p1", 1), "x": own("p2", 2)}, "x"},
		"the listed hang, a learned one lags": {network{"a": silent, "b": silent, "c": silent, "x": own("p2", 2)}, "x"},
		"Cluster servers, which lack epochs":  {network{"a": own("p1", NoEpoch), "b": own("p2", NoEpoch)}, "b"},
	} {
		for _, pause := range []time.Duration{0, time.Hour} {
			t.Run(fmt.Sprint(name, ", pause ", pause), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newTestFinder(t)
					f.config.ChecksPrimary = true
					first := f.connect(healthy, "process")
					f.change(tc.now)
					f.slowDown(tc.slow, slowReply)
					var looking time.Duration
					for f.Failed(first); ; f.Failed(first) {
						began := time.Now()
						c := f.next()
						looking += time.Since(began)
						switch {
						case c.Addr == "p2":
							return
						case c.Addr != "p1" || looking > 2*slowReply:
							t.Fatalf("found %v after lookups of %v, want p2", c, looking)
						}
						time.Sleep(reuseFor + pause)
					}
				})
			})
		}
	}
}

// A slow reply is judged like any other.
func TestFinder_BelievesNoSlowServerOfAnotherInstallation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.Failed(f.connect(healthy, "process"))
		f.slowDown("ax", slowReply)
		for range 5 {
			f.change(network{"a": foreign("f"), "x": foreign("f")})
			if c := f.next(); c.Addr != "p1" {
				t.Fatalf("found %v, want the previous primary", c)
			}
		}
	})
}

// A command makes only one attempt to connect.
func TestFinder_NewClientWaitsForSlowServersIfItsOnlyCandidateHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.config.ChecksPrimary = true
		f.change(network{"a": own("p1", 1), "b": own("p2", 2), "c": own("p2", 2)})
		f.slowDown("bc", time.Minute)
		f.Failed(f.next())
		f.wantNext("p2", time.Minute)
	})
}

// The old primary still works, so no failure shows that the fast Sentinel is outdated. The Sentinels' speed varies.
func TestFinder_RefreshHearsSlowMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.config.ChecksPrimary = true
		f.connect(healthy, "process")
		for i, delay := range []time.Duration{slowReply, slowReply, 0, 4 * slowReply} {
			f.change(network{"a": own("p1", 1), "b": own("p2", 2), "c": own("p2", 2)})
			f.slowDown("bc", delay)
			if c := f.refresh(); i > 0 && (c.Addr != "p2" || !c.HasMajority()) {
				t.Fatalf("lookup %d found %v, want p2 with a majority", i+1, c)
			}
		}
		f.wantNext("p2", 0) // a node that now moves gets the same result
	})
}

func TestFinder_WaitsForSlowServersUnlessTheClientCanTryAPrimary(t *testing.T) {
	for name, tc := range map[string]struct {
		checksPrimary bool
		want          string
		after         time.Duration
	}{
		"a node, whose leases need a connection soon": {true, "p1", patience},
		"a data client": {false, "p2", slowReply},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestFinder(t)
				f.config.ChecksPrimary = tc.checksPrimary
				f.connect(healthy, "")
				f.slowDown("bc", slowReply)
				f.refresh()
				f.change(network{"a": own("p1", 1), "b": own("p2", 2), "c": own("p2", 2)})
				f.wantNext(tc.want, tc.after)
			})
		})
	}
}

// The primary has failed once. Sentinels that hang must not keep the client from trying it again.
func TestFinder_StopsWaitingForServersThatAreNoLongerSlow(t *testing.T) {
	hanging := network{"a": silent, "b": silent, "c": silent, "x": silent}
	for name, tc := range map[string]struct {
		between network
		pause   time.Duration
	}{
		"their requests have timed out": {hanging, 0},
		"they have become fast":         {healthy, slowMemory},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestFinder(t)
				f.slowDown("abc", slowReply)
				primary := f.connect(healthy, "process")
				f.refresh()
				f.slowDown("", 0)
				time.Sleep(tc.pause)
				f.change(tc.between)
				f.refresh()

				f.change(hanging)
				f.Failed(primary)
				f.wantNext("p1", 2*patience)
			})
		})
	}
}

func TestFinder_LeavesOneRequestPerAddressRunningUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.connect(network{"a": own("p1", 1), "b": own("p1", 1), "c": silent}, "")
		if n := f.countRunning(); n != 0 {
			t.Errorf("%d requests are running after a majority has replied, want 0", n)
		}
		f.slowDown("bc", time.Hour)
		for range 3 {
			f.connect(healthy, "")
		}
		if n := f.countRunning(); n != 2 {
			t.Errorf("%d requests are running, want the 2 of the first lookup", n)
		}
		f.slowDown("bcx", time.Hour)
		f.Failed(f.next())
		f.change(network{"a": own("p1", 1), "b": silent, "c": silent, "x": silent})
		f.next()
		if n := f.countRunning(); n != 3 {
			t.Errorf("%d requests are running after a learned address was asked too, want 3", n)
		}
		f.Close()
		if n := f.countRunning(); n != 0 {
			t.Errorf("%d requests are running after Close, want 0", n)
		}
	})
}

// The request to c outlasts the test, and must not keep later lookups from learning that x is slow.
func TestFinder_HearsSlowServerWhileAnotherRequestLingers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		primary := f.connect(healthy, "process")
		f.slowDown("bc", time.Hour)
		f.connect(healthy, "process")

		f.change(network{"a": own("p1", 1), "b": own("p1", 1), "c": silent, "x": own("p2", 2)})
		f.slowDown("x", slowReply)
		f.Failed(primary)
		f.wantNext("p1", patience)
		time.Sleep(slowReply)
		f.wantNext("p2", slowReply)
	})
}

// The caller of a Cluster client's first lookup may have less time than the servers need.
func TestFinder_LearnsFromLookupWhoseCallerHasGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.connect(healthy, "")
		f.change(network{"a": own("p1", 1), "b": own("p2", 2), "c": own("p2", 2)})
		f.slowDown("bc", slowReply)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if c, err := f.Next(ctx); err == nil {
			t.Fatalf("found %v with a canceled context", c)
		}
		time.Sleep(askTimeout)
		f.wantNext("p2", slowReply)
	})
}

func TestFinder_PrefersMapWithoutUnreachablePrimary(t *testing.T) {
	mapWith := func(primary, replica string) Reply {
		r, err := MapReply([]redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{ID: primary, Addr: primary}, {ID: replica, Addr: replica}}}}, "")
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	outdated, current := mapWith("p:1", "p:2"), mapWith("p:2", "p:1")
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.config.Minority = AnyMinority
		f.connect(network{"a": outdated, "b": outdated, "c": outdated}, "")
		f.FailedAddr("p:1")
		if c := f.connect(network{"a": outdated, "b": current}, ""); c.Addr != current.Primary {
			t.Errorf("found the map %q, want %q", c.Addr, current.Primary)
		}
	})
}
