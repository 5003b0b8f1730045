package lookup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// askTimeout is how long a request to a silent address takes.
const askTimeout = 3 * time.Second

var (
	errRefused = errors.New("connection refused")
	// silent stands for an address at which requests time out.
	silent = Reply{Primary: "silent"}
)

// A network maps each address to the reply of the server there. Other addresses refuse connections.
type network map[string]Reply

// own returns the reply of a Sentinel that belongs to the same installation (set of Sentinels) that the Finder uses. The
// Sentinel reports the addresses x and y as its peers.
func own(primary string, epoch int64) Reply {
	return Reply{Primary: primary, Epoch: epoch, IDs: []string{"own-1", "own-2"}, Peers: []string{"x", "y"}}
}

// foreign returns the reply of a Sentinel of another installation, which has seen many failovers.
func foreign(primary string) Reply {
	return Reply{Primary: primary, Epoch: 99, IDs: []string{"foreign-1", "foreign-2"}, Peers: []string{"z"}}
}

// recreated returns the reply of a Sentinel that has a new ID, and has not met the others.
func recreated(primary string) Reply {
	return Reply{Primary: primary, IDs: []string{"new"}, Partial: true}
}

var healthy = network{"a": own("p1", 1), "b": own("p1", 1), "c": own("p1", 1)}

// A testFinder is a Finder that is configured with the Sentinel addresses a, b and c. The test can replace the simulated
// network behind those addresses.
type testFinder struct {
	*Finder
	t *testing.T

	mu      sync.Mutex
	network network
	asked   []string
	// delays holds how long the servers at some addresses take to reply.
	delays map[string]time.Duration
	// running is the number of requests in progress.
	running int
}

func newTestFinder(t *testing.T) *testFinder {
	f := &testFinder{t: t}
	f.Finder = New(Config{Listed: []string{"a", "b", "c"}, Kind: "Sentinel", Ask: f.ask})
	t.Cleanup(f.Close)
	return f
}

func (f *testFinder) ask(ctx context.Context, addr string) (Reply, error) {
	f.mu.Lock()
	reply, exists := f.network[addr]
	f.asked = append(f.asked, addr)
	// Replies arrive in the order of their addresses, so that the results do not depend on the scheduler.
	delay := f.delays[addr] + time.Duration(addr[0])*time.Microsecond
	f.running++
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.running--
	}()
	if reply.Primary == silent.Primary {
		delay, exists = askTimeout, false
	}
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return Reply{}, ctx.Err()
	}
	if !exists {
		return Reply{}, errRefused
	}
	return reply, nil
}

// change replaces the network. It first waits until the Finder's cached lookup result has expired.
func (f *testFinder) change(n network) {
	time.Sleep(reuseFor)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.network, f.asked = n, nil
}

func (f *testFinder) next() *Candidate {
	f.t.Helper()
	c, err := f.Next(f.t.Context())
	if err != nil {
		f.t.Fatalf("Next: %v", err)
	}
	return c
}

// connect lets the Finder find a working primary in n, whose process has the given run_id.
func (f *testFinder) connect(n network, runID string) *Candidate {
	f.change(n)
	c := f.next()
	f.Succeeded(c, runID)
	return c
}

// tryAll returns the addresses that the Finder offers, in order, if each of them fails.
func (f *testFinder) tryAll() (offered []string) {
	for {
		c, err := f.Next(f.t.Context())
		if err != nil || slices.Contains(offered, c.Addr) {
			return offered
		}
		offered = append(offered, c.Addr)
		f.Failed(c)
	}
}

// An installation is one set of Sentinels that know each other. The Finder asks two kinds of Sentinel addresses: listed
// addresses come from the URL, and learned addresses come from the Sentinels' replies. An address of either kind may have
// been reassigned to a Sentinel of a foreign installation. In each case, want lists the primaries that the Finder offers, in
// order.
func TestFinder_OffersOnlyPrimariesOfItsOwnSentinels(t *testing.T) {
	for name, tc := range map[string]struct {
		// before is the network in which the Finder has connected earlier, or nil for a new Finder.
		before, now network
		want        string
	}{
		"all listed addresses agree":             {nil, healthy, "p1"},
		"the majority beats a foreign epoch":     {nil, network{"a": foreign("f"), "b": own("p1", 1), "c": own("p1", 1)}, "p1"},
		"a new Finder believes a single reply":   {nil, network{"b": own("p1", 1)}, "p1"},
		"a new Finder hears two installations":   {nil, network{"a": foreign("f"), "b": own("p1", 1)}, ""},
		"two installations name one address":     {nil, network{"a": foreign("p1"), "b": own("p1", 1)}, ""},
		"a Sentinel has not met the others yet":  {nil, network{"a": recreated("p1"), "b": own("p1", 1)}, "p1"},
		"a recreated Sentinel and a foreign one": {nil, network{"a": recreated("p1"), "b": foreign("f")}, ""},
		"a new Finder has learned foreign peers": {nil, network{"a": foreign("f"), "b": own("p1", 1), "z": foreign("f")}, ""},

		"only a foreign listed address replies":   {healthy, network{"a": foreign("f")}, ""},
		"one own and one foreign address reply":   {healthy, network{"a": foreign("f"), "b": own("p2", 2)}, "p2"},
		"a learned address belongs":               {healthy, network{"x": own("p2", 2)}, "p2"},
		"a learned address is foreign":            {healthy, network{"x": foreign("f"), "y": own("p2", 2)}, "p2"},
		"learned addresses are no majority":       {healthy, network{"a": foreign("f"), "x": foreign("f"), "y": foreign("f")}, ""},
		"a learned address reports no IDs":        {healthy, network{"x": {Primary: "f", Epoch: 9, Partial: true}}, ""},
		"the installation was rebuilt":            {healthy, network{"a": own("p1", 1), "b": foreign("f"), "c": foreign("f")}, "f"},
		"one Sentinel is outdated":                {healthy, network{"a": own("p1", 1), "b": own("p2", 2), "c": own("p2", 2)}, "p2"},
		"only a minority knows of the failover":   {healthy, network{"a": own("p2", 2), "b": own("p1", 1), "c": own("p1", 1)}, "p1 p2"},
		"without a majority, the epoch decides":   {healthy, network{"a": own("p1", 1), "b": own("p2", 2)}, "p2"},
		"a minority names an older primary":       {healthy, network{"a": own("p0", 0)}, ""},
		"a learned address knows of the failover": {healthy, network{"a": own("p1", 1), "x": own("p2", 2)}, "p1 p2"},
		"the epoch was reset":                     {healthy, network{"a": own("p2", 0), "x": own("p2", 0)}, "p2"},
		"a minority has no epoch":                 {healthy, network{"a": own("p0", NoEpoch), "b": own("p1", NoEpoch), "c": own("p1", NoEpoch)}, "p1"},
		"recreated Sentinels name an old primary": {healthy, network{"a": recreated("p0"), "b": recreated("p0"), "c": own("p1", 1)}, "p0 p1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestFinder(t)
				if tc.before != nil {
					f.connect(tc.before, "")
				}
				f.change(tc.now)
				if got := strings.Join(f.tryAll(), " "); got != tc.want {
					t.Errorf("the Finder offers %q, want %q", got, tc.want)
				}
			})
		})
	}
}

func TestFinder_PolicyDecidesWhetherToTryMinoritysPrimary(t *testing.T) {
	for _, tc := range []struct {
		policy Minority
		// epoch is the configuration epoch that the minority reports. The majority reports epoch 1, except that it also
		// reports NoEpoch if the minority does.
		epoch int64
		want  string
	}{{NewerMinority, 1, "p1"}, {NewerMinority, 2, "p1 p2"}, {NoMinority, 2, "p1"}, {AnyMinority, NoEpoch, "p1 p2"}} {
		synctest.Test(t, func(t *testing.T) {
			f, majority := newTestFinder(t), own("p1", min(tc.epoch, 1))
			f.config.Minority = tc.policy
			f.change(network{"a": own("p2", tc.epoch), "b": majority, "c": majority})
			if got := strings.Join(f.tryAll(), " "); got != tc.want {
				t.Errorf("policy %d, epoch %d: the Finder offers %q, want %q", tc.policy, tc.epoch, got, tc.want)
			}
		})
	}
}

func TestFinder_RefreshDoesNotWaitForUnresponsiveMinority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.change(network{"a": silent, "b": own("p1", 1), "c": own("p1", 1)})
		began := time.Now()
		c, join := f.Refresh(t.Context())
		defer join()
		if took := time.Since(began); c == nil || took > time.Millisecond {
			t.Errorf("Refresh found %v after %v, want p1 at once", c, took)
		}
	})
}

func TestFinder_WaitsForUnresponsiveSentinelsOnlyWithoutMajority(t *testing.T) {
	for name, tc := range map[string]struct {
		before, now network
		want        time.Duration
	}{
		"a majority replies":        {nil, network{"a": silent, "b": own("p1", 1), "c": own("p1", 1)}, 0},
		"a new Finder, one reply":   {nil, network{"a": silent, "b": silent, "c": own("p1", 1)}, firstPatience},
		"one listed address":        {healthy, network{"a": silent, "b": silent, "c": own("p1", 1)}, patience},
		"one of two learned":        {healthy, network{"a": silent, "b": silent, "c": silent, "x": silent, "y": own("p1", 1)}, patience},
		"the listed refuse at once": {healthy, network{"x": silent, "y": own("p1", 1)}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newTestFinder(t)
				if tc.before != nil {
					f.connect(tc.before, "")
				}
				f.change(tc.now)
				began := time.Now()
				if c, took := f.next(), time.Since(began).Truncate(time.Millisecond); c.Addr != "p1" || took != tc.want {
					t.Errorf("found %v after %v, want p1 after %v", c, took, tc.want)
				}
			})
		})
	}
}

func TestFinder_AsksDiscoveredSentinelsOnlyIfConfiguredOnesFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.connect(healthy, "")
		moved := own("p1", 1)
		moved.Peers = []string{"w"}
		f.connect(network{"a": moved, "b": moved, "c": moved}, "")
		if slices.Sort(f.asked); !slices.Equal(f.asked, []string{"a", "b", "c"}) {
			t.Errorf("asked %q, want only the listed addresses", f.asked)
		}
		f.change(network{})
		f.tryAll()
		if slices.Sort(f.asked); !slices.Equal(f.asked, []string{"a", "b", "c", "w"}) {
			t.Errorf("asked %q, want the listed addresses and the one that was learned last", f.asked)
		}
	})
}

func TestFinder_FallsBackToLastPrimaryWhileNoSentinelReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.connect(healthy, "process")
		f.change(network{"a": foreign("f")})
		if c := f.next(); c.Addr != "p1" || c.RunID != "process" {
			t.Errorf("got %v with the run_id %q, want p1, and only if the same process is there", c, c.RunID)
		}
		f.change(network{"a": own("p2", 2)})
		if got := f.tryAll(); !slices.Equal(got, []string{"p2"}) {
			t.Errorf("after a failover, the Finder offers %q, want only p2", got)
		}
	})
}

func TestFinder_ForgetsOldSentinelsAfterTheyAreReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		first := f.connect(healthy, "process")
		second := f.connect(network{"a": foreign("f"), "b": foreign("f")}, "")
		if second.SameInstallation(first) || f.Belongs([]string{"own-1"}) || !f.Belongs([]string{"foreign-2", "new"}) {
			t.Errorf("the Finder remembers the IDs %q, want those of the new installation", f.memory.ids)
		}
		if f.Belongs(nil) {
			t.Error("a server without IDs belongs")
		}
	})
}

func TestFinder_TriesTargetOfMOVEDRedirectOnceAndIgnoresASK(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		primary := f.connect(healthy, "")
		f.Redirect(primary, "ASK 1236 host:1")
		if c := f.next(); c.Addr != "p1" {
			t.Errorf("after ASK, got %v, want p1", c)
		}
		f.Redirect(primary, "MOVED 1236 host:1")
		if got := f.tryAll(); !slices.Equal(got, []string{"host:1", "p1"}) {
			t.Errorf("after MOVED, the Finder offers %q, want its target and then p1", got)
		}
	})
}

func TestFinder_ErrorNamesEachConfiguredSentinelAndItsFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.connect(healthy, "")
		f.change(network{"a": foreign("f"), "b": own("p0", 0)})
		_, err := f.Next(t.Context())
		want := "finding the primary: Sentinel a: " + ErrForeign.Error() + "; Sentinel b: " + errOutdated.Error() + "; Sentinel c: connection refused"
		if !errors.Is(err, errRefused) || err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
	})
}

func TestFinder_StopsWhenTheContextIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newTestFinder(t)
		f.change(network{"a": silent, "b": silent, "c": silent})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if _, err := f.Next(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("got %v after %v, want the context's error after 1s", err, time.Since(began))
		}
	})
}
