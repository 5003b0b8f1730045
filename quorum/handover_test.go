package quorum_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A handedOver is the outcome of a hand-over.
type handedOver struct {
	claim *quorum.Claim
	err   error
	at    time.Duration
}

// handOver transfers the lock from claim to a new claim with the given value, and waits for the outcome.
func (f *fleet) handOver(claim *quorum.Claim, value string, terms quorum.Terms) handedOver {
	f.t.Helper()
	done := make(chan handedOver, 2)
	claim.HandOver(value, terms, func(c *quorum.Claim, err error) bool {
		done <- handedOver{c, err, f.now()}
		return true
	})
	out := <-done
	synctest.Wait()
	if len(done) > 0 {
		f.t.Error("done was called twice")
	}
	return out
}

// A hand-over replaces the claim's value "a" with "b". Whatever faults occur, the old claim ends and no node keeps "a".
func TestHandOver_LeavesOldValueOnNoNodeDespiteFaults(t *testing.T) {
	type test struct {
		fault func(f *fleet)
		took  time.Duration
		why   quorum.MissReason // the reason for the failure, or 0 for success
		kept  string            // each node's value when the outcome is reported
		later string            // each node's value some time after paused nodes have resumed
	}
	inBubbles(t, map[string]test{
		"healthy nodes": {func(*fleet) {}, 0, 0, "b b b b b", "b b b b b"},
		"a minority is paused past the deadline": {
			func(f *fleet) { f.each((*memnode.Node).Pause, 1, 2) }, 0, 0, "a a b b b", "- - b b b",
		},
		"a minority has another owner's value": {
			func(f *fleet) { f.each(func(n *memnode.Node) { n.Wipe(); n.Put(key, "x", 0) }, 1, 2) },
			0, 0, "x x b b b", "x x b b b",
		},
		"a majority has lost the key": {
			func(f *fleet) { f.each((*memnode.Node).Wipe, 1, 2, 3) }, 0, quorum.Split, "- - - - -", "- - - - -",
		},
		"a majority is paused": {
			func(f *fleet) { f.each((*memnode.Node).Pause, 1, 2, 3) }, 500 * ms, quorum.NoQuorum, "a a a - -", "- - - - -",
		},
		"a majority's replies are lost": {
			func(f *fleet) { f.each(func(n *memnode.Node) { n.DropReplies(1) }, 1, 2, 3) },
			500 * ms, quorum.NoQuorum, "- - - - -", "- - - - -",
		},
		"a majority has another owner's value": {
			func(f *fleet) { f.each(func(n *memnode.Node) { n.Wipe(); n.Put(key, "x", 0) }, 1, 2, 3) },
			0, quorum.Held, "x x x - -", "x x x - -",
		},
	}, func(t *testing.T, tc test) {
		f := newFleet(t, 5)
		claim := f.acquire("a")
		f.sleepUntil(sec)
		tc.fault(f)
		out := f.handOver(claim, "b", terms)
		if got := out.at - sec; got != tc.took {
			t.Errorf("HandOver took %v, want %v", got, tc.took)
		}
		f.wantValues(tc.kept, "when it is decided")
		if tc.why == 0 {
			if out.err != nil || out.claim.Value() != "b" || validUntil(out.claim) != sec+validity {
				t.Fatalf("HandOver = %+v, %v, want a claim on b with full validity", out.claim, out.err)
			}
		} else if miss := wantMiss(t, out.claim, out.err); miss.Reason != tc.why {
			t.Errorf("Reason = %v, want %v", miss.Reason, tc.why)
		}
		if err := claim.Release(t.Context(), 0); err != nil {
			t.Errorf("Release of the old claim = %v, want nil", err)
		}
		f.sleepUntil(3 * sec)
		f.each((*memnode.Node).Resume, 1, 2, 3, 4, 5)
		f.sleepUntil(5 * sec)
		f.wantValues(tc.later, "in the end")
	})
}

func TestHandOver_ReleasesClaimThatCallbackRejects(t *testing.T) {
	onFleet(t, 3, func(_ *testing.T, f *fleet) {
		claim := f.acquire("a")
		claim.HandOver("b", terms, func(*quorum.Claim, error) bool { return false })
		synctest.Wait()
		f.wantValues("- - -", "after the hand-over")
	})
}

func TestHandOver_FailsAfterRelease(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.release(claim)
		if out := f.handOver(claim, "b", terms); out.err == nil || out.claim != nil {
			t.Errorf("HandOver returned the claim %v, want an error", out.claim)
		}
		f.wantValues("- - -", "after the hand-over")
	})
}

// An extension is in flight when the hand-over begins. Each node must run the extension before the hand-over, so that the
// extension cannot write the old value back after the hand-over has replaced it.
func TestHandOver_WaitsForInFlightExtend(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.each(func(n *memnode.Node) { n.Wipe(); n.Delay(100*ms, 0) }, 1)
		extended := make(chan struct{})
		go func() {
			_ = claim.Extend(t.Context()) // this extension heals the first node, which has lost the key
			close(extended)
		}()
		synctest.Wait()
		out := f.handOver(claim, "b", terms)
		if out.err != nil {
			t.Fatal(out.err)
		}
		<-extended
		f.sleepUntil(3 * sec)
		if kept := f.values(); kept != "- b b" && kept != "b b b" {
			t.Errorf("the nodes have the values %q, want b on a majority and a nowhere", kept)
		}
	})
}

// One node is stuck on an earlier request, so the hand-over completes without it. Once the node replies again, an extension
// of the new claim writes the new value to the node.
func TestHandOver_SkipsHungNodeAndHealsItLater(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		f.each((*memnode.Node).Pause, 1)
		claim.Renew(func(error) {})
		out := f.handOver(claim, "b", terms)
		if out.err != nil {
			t.Fatal(out.err)
		}
		f.sleepUntil(sec)
		f.each((*memnode.Node).Resume, 1)
		f.sleepUntil(2 * sec)
		f.wantValues("- b b", "after the hand-over")
		testkit.Must(t, out.claim.Extend(t.Context()))
		f.wantValues("b b b", "after an extension")
		f.release(out.claim)
		f.wantValues("- - -", "after the release")
	})
}

func TestHandOver_FailsAfterClose(t *testing.T) {
	onFleet(t, 3, func(t *testing.T, f *fleet) {
		claim := f.acquire("a")
		testkit.Must(t, f.Close())
		if out := f.handOver(claim, "b", terms); !errors.Is(out.err, quorum.ErrClosed) {
			t.Errorf("HandOver failed with %v, want ErrClosed", out.err)
		}
	})
}
