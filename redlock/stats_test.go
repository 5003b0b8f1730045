package redlock_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestStats_CountLeasesAttemptsAndNodeFailures(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		l, rival := f.locker(redlock.WithTTL(3*time.Second)), f.locker()
		if s := l.Stats(); s.Held != 0 || len(s.Nodes) != 5 || s.Nodes[4].Node != "mem-5" {
			t.Errorf("Stats of a new Locker = %+v, want no leases and five nodes", s)
		}
		first := mustTry(t, l, "first")
		mustTry(t, rival, "theirs")
		if _, err := l.TryAcquire(t.Context(), "theirs"); err == nil {
			t.Fatal("a held lock was acquired")
		}
		second := mustTry(t, l, "second", redlock.WithoutRenewal())
		sleep(1500 * time.Millisecond) // until the first lease was renewed
		mustRelease(t, first)
		<-second.Context().Done()
		f.each(3, func(n *memnode.Node) { n.Cut() })
		if _, err := l.TryAcquire(t.Context(), "nobody's"); err == nil {
			t.Fatal("a lock was acquired on two nodes of five")
		}
		s := l.Stats()
		if s.Acquired != 2 || s.Renewed != 1 || s.RenewalsFailed != 0 || s.Released != 1 || s.Lost != 1 || s.Held != 0 || s.Renewing != 0 {
			t.Errorf("Stats = %+v, want 2 acquired, 1 renewed, 1 released, 1 lost and no other lease counts", s)
		}
		if s.MissedHeld != 1 || s.MissedNoQuorum != 1 || s.MissedSplit != 0 || s.MissedSlow != 0 {
			t.Errorf("Stats = %+v, want one attempt each in MissedHeld and MissedNoQuorum, and no other", s)
		}
		if s.Nodes[0].Err == nil || s.Nodes[3].Err != nil {
			t.Errorf("Err of an unreachable and of a healthy node = %v, %v; want an error and nil", s.Nodes[0].Err, s.Nodes[3].Err)
		}
		for range 3 {
			_, _ = l.TryAcquire(t.Context(), "nobody's")
		}
		if s := l.Stats(); !s.Nodes[0].Down || s.Nodes[0].Undos == 0 || s.Nodes[3].Down {
			t.Errorf("Nodes = %+v, want node 0 down with pending undos, and node 3 up", s.Nodes)
		}
	})
}

func TestStats_MarshalToJSONInAnyNodeState(t *testing.T) {
	type test struct {
		disrupt func(n *memnode.Node)
		after   time.Duration
		want    string // a substring of the JSON for the first node
	}
	tests := map[string]test{
		"counters before the first answer": {want: `{"Node":"mem-1","Down":false,"Quarantined":false,"Asked":0,"Undos":0,"Err":null,`},
		"clock before the first answer":    {want: `"Clock":{"Known":false,"Offset":0,"OffsetError":0,"Steps":0,"Age":0}}`},
		"a node is down": {
			disrupt: func(n *memnode.Node) { n.Refuse(errors.New("connection refused")) }, after: time.Second,
			want: `"Error":"node mem-1: connection refused"`,
		},
		"the rate is known": {after: 5 * time.Minute, want: `"Rate":0,"RateError":`},
	}
	inBubbles(t, tests, func(t *testing.T, f *fleet, tc test) {
		l := f.locker()
		if tc.disrupt != nil {
			tc.disrupt(f.nodes[0])
		}
		if tc.after > 0 {
			lease := mustTry(t, l, "job")
			sleep(tc.after)
			defer mustRelease(t, lease)
		}
		text, err := json.Marshal(l.Stats())
		testkit.Must(t, err)
		if first, _, _ := strings.Cut(string(text), `,{"Node":"mem-2"`); !strings.Contains(first, tc.want) {
			t.Errorf("%s\nwant %s for the first node", first, tc.want)
		}
	})
}

// Leases have no goroutines of their own. Thousands of leases that are due at the same instant are all renewed, although the
// number of concurrent renewals is limited.
func TestRenewal_HandlesThousandsOfLeasesWithFewGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const held = 4200 // more than maxRenewing
		f := newFleet(t, 1)
		l := f.locker(redlock.WithTTL(3 * time.Second))
		for i := range held {
			mustTry(t, l, fmt.Sprint("lease ", i))
		}
		synctest.Wait()
		if n := runtime.NumGoroutine(); n > 100 {
			t.Errorf("%d goroutines for %d idle leases, want at most 100", n, held)
		}
		f.each(1, func(n *memnode.Node) { n.Delay(time.Millisecond, time.Millisecond) })
		sleep(1500 * time.Millisecond)
		if s := l.Stats(); s.Held != held || s.Lost != 0 || s.Renewed < held || s.RenewalsFailed != 0 {
			t.Errorf("stats = %+v, want all of %d leases held and renewed within a second", s, held)
		}
	})
}

func TestStatsLatency_IgnoresTimeoutsDuringOutage(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		l := f.locker()
		mustRelease(t, mustTry(t, l, "first"))
		mustRelease(t, mustTry(t, l, "second"))
		near := l.Stats().Latency
		f.each(3, (*memnode.Node).Cut)
		for range 10 {
			_, err := l.TryAcquire(t.Context(), "third")
			wantIs(t, "TryAcquire without a majority", err, redlock.ErrNoQuorum)
		}
		if far := l.Stats().Latency; far != near {
			t.Errorf("Latency = %v after the outage, want %v as before", far, near)
		}
		f.each(3, (*memnode.Node).Restore)
	})
}

func TestStatsLatency_IgnoresConnectionSetup(t *testing.T) {
	withDelayedFleet(t, func(t *testing.T, f *delayedFleet) {
		const connecting = 200 * time.Millisecond
		l := f.locker()
		f.each(5, func(n *memnode.Node) { n.Delay(connecting, 0) })
		first := mustTry(t, l, "first")
		f.each(5, func(n *memnode.Node) { n.Delay(trip/2, trip/2) })
		mustRelease(t, first)
		mustRelease(t, mustTry(t, l, "second"))
		if far := l.Stats().Latency; far > 2*trip {
			t.Errorf("Latency = %v, want about %v", far, trip)
		}
	})
}
