package gateway_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// A holderCommands has the commands with which one kind of client acquires a lock for 100 s, extends it to at least 200 s, and
// releases it. @ stands for the lock's name. yes is the reply to an extension and to a release.
type holderCommands struct{ acquire, extend, release, yes string }

// acquired returns the reply to a successful acquisition.
func (c holderCommands) acquired() string {
	if strings.HasPrefix(c.acquire, "LOCK.") {
		return ":1"
	}
	return "+OK"
}

const setLock = "SET @ one NX PX 100000"

var holders = map[string]holderCommands{
	"lock":      {"LOCK.ACQUIRE @ one 100000", "LOCK.EXTEND @ one 200000", "LOCK.RELEASE @ one", ":1"},
	"permit":    {"LOCK.ACQUIRE @ one 100000 PERMITS 2", "LOCK.EXTEND @ one 200000 PERMITS 2", "LOCK.RELEASE @ one PERMITS 2", ":1"},
	"redis-py":  {setLock, "EVAL {redis-py: extend} 1 @ one 200000 1", "EVAL {redis-py: release} 1 @ one", ":1"},
	"reacquire": {setLock, "EVAL {redis-py: reacquire} 1 @ one 200000", "DEL @", ":1"},
	"redsync":   {setLock, "EVAL {redsync: extend} 1 @ one 200000", "EVAL {redsync: unlock} 1 @ one", ":1"},
	"setnx":     {setLock, "EVAL {redsync: extend or lock} 1 @ one 200000", "EVAL {Laravel: release} 1 @ one", ":1"},
	"symfony":   {setLock, "EVAL {Symfony: refresh} 1 @ now one 200000", "EVAL {Symfony: release} 1 @ one", ":1"},
	"redislock": {
		"EVAL {redislock: obtain} 2 @ @2 one 3 100000", "EVAL {redislock: refresh} 2 @ @2 one 200000",
		"EVAL {redislock: release} 2 @ @2 one", "+OK",
	},
}

// restartableClient returns a connection to database 1 of a new gateway, whose quarantines outlast the test.
func (f *fleet) restartableClient() *groupClient {
	s := f.serve(f.locker(redlock.WithMaxTTL(10*time.Minute), redlock.WithHooks(redlock.Hooks{NodeQuarantined: func(redlock.QuarantinedEvent) {}})))
	return &groupClient{s.dialDatabase1(), s}
}

// restart restarts the first nodes with their data, and removes all keys from the last nodes.
func (f *fleet) restart(restarted, emptied int) {
	synctest.Wait()
	for _, node := range f.nodes[:restarted] {
		node.NewRun()
	}
	for _, node := range f.nodes[len(f.nodes)-emptied:] {
		for _, held := range node.Keys() {
			node.Drop(held.Key)
		}
	}
}

// nodesKeeping returns the number of nodes that have a key with more than the given time left.
func (f *fleet) nodesKeeping(left time.Duration) (n int) {
	synctest.Wait()
	for _, node := range f.nodes {
		if keys := node.Keys(); len(keys) > 0 && keys[0].Remaining > left {
			n++
		}
	}
	return n
}

func TestQuarantineOfIndependentNodes_HoldersCanExtendAndRelease(t *testing.T) {
	states := map[string]struct{ restarted, emptied int }{
		"all nodes restarted":      {5, 0},
		"a majority restarted":     {3, 0},
		"a minority restarted":     {2, 0},
		"a restarted node decides": {1, 2},
	}
	for state, s := range states {
		for client, c := range holders {
			for _, where := range []string{"same gateway", "other gateway"} {
				t.Run(state+"/"+client+"/"+where, func(t *testing.T) {
					inVirtualTime(t, func(t *testing.T, f *fleet) {
						named := strings.NewReplacer("@", "job").Replace
						at := f.restartableClient()
						at.expect(t, named(c.acquire), c.acquired())
						if where == "other gateway" {
							at = f.restartableClient()
						}
						f.restart(s.restarted, s.emptied)
						if got := at.expect(t, strings.Replace(named(c.extend), " one ", " stranger ", 1), ""); got == c.yes {
							t.Error("another owner has extended the lock")
						}
						at.expect(t, named(c.extend), c.yes)
						if n := f.nodesKeeping(150 * time.Second); n < 3 {
							t.Errorf("%d nodes have extended the lock, want a majority", n)
						}
						at.expect(t, named(c.release), c.yes)
						time.Sleep(2 * time.Second) // a replaced value is removed from nodes in quarantine after the node timeout
						if n := f.nodesKeeping(0); n > 0 {
							t.Errorf("%d nodes still have a key after the release", n)
						}
					})
				})
			}
		}
	}
}

func TestQuarantineOfIndependentNodes_OnlyHoldersRenewalExtendsKey(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		f.restartableClient().expect(t, "SET job one NX PX 100000", "+OK")
		f.restart(5, 0)
		at := f.restartableClient()
		for _, command := range []string{
			"LOCK.TOKEN job one", "LOCK.ACQUIRE job one 200000", "SET job one XX PX 200000",
			"EVAL {Symfony: acquire} 1 job now one 200000", "EVAL {redsync: extend or lock} 1 free one 200000",
		} {
			at.expect(t, command, inQuarantine)
		}
		if n := f.nodesKeeping(150 * time.Second); n > 0 {
			t.Errorf("%d nodes have extended a key that may be stale", n)
		}
	})
}

func TestQuarantineOfIndependentNodes_TTLIsShortenedOnlyWithOpenMajority(t *testing.T) {
	for restarted, wantLong := range map[int]int{0: 0, 2: 0, 3: 5} {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			at := f.restartableClient()
			at.expect(t, "SET job one NX PX 100000", "+OK")
			f.restart(restarted, 0)
			at.expect(t, "EVAL {redis-py: reacquire} 1 job one 5000", ":1")
			time.Sleep(2 * time.Second) // nodes in quarantine refuse the new value, and get the shorter TTL afterwards
			if n := f.nodesKeeping(50 * time.Second); n != wantLong {
				t.Errorf("with %d nodes in quarantine, %d nodes have kept the long TTL, want %d", restarted, n, wantLong)
			}
		})
	}
}

// A releaseDropper is a node that does not get releases while dropping is true.
type releaseDropper struct {
	quorum.Node
	dropping atomic.Bool
}

func (n *releaseDropper) Ask(ctx context.Context, batch []quorum.Op) []quorum.Answer {
	if batch[0].Kind == quorum.Release && n.dropping.Load() {
		return slices.Repeat([]quorum.Answer{{Err: errors.New("connection reset")}}, len(batch))
	}
	return n.Node.Ask(ctx, batch)
}

// clientWithReleaseDropper is restartableClient for a gateway whose releases to one node can be dropped.
func (f *fleet) clientWithReleaseDropper(node int) (*groupClient, *releaseDropper) {
	var nodes []quorum.Node
	for _, node := range f.nodes {
		nodes = append(nodes, node.Connect())
	}
	dropper := &releaseDropper{Node: nodes[node]}
	nodes[node] = dropper
	l, err := redlock.NewWithNodes(nodes, redlock.WithMaxTTL(10*time.Minute), redlock.WithClock(f.clock))
	testkit.Must(f, err)
	f.Cleanup(func() { _ = l.Close() })
	s := f.serve(l)
	return &groupClient{s.dialDatabase1(), s}, dropper
}

// The gateway shortens a lock with a release that keeps the key for a while, and repeats that release until the node replies.
func TestQuarantineOfIndependentNodes_DelayedShorteningDoesNotUndoRenewal(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		first, late := f.clientWithReleaseDropper(2)
		second := f.restartableClient()

		first.expect(t, "SET job one NX PX 100000", "+OK")
		f.restart(0, 2)
		late.dropping.Store(true)
		first.expect(t, "EVAL {redis-py: reacquire} 1 job one 5000", ":1")
		f.restart(1, 0)
		for _, node := range f.nodes[3:] {
			node.Put("job", "keeps the renewal from healing", time.Second)
		}
		second.expect(t, "EVAL {redis-py: reacquire} 1 job one 200000", ":1")
		late.dropping.Store(false)
		time.Sleep(7 * time.Second)
		if got := second.expect(t, "SET job two NX PX 100000", ""); got == "+OK" {
			t.Error("another owner has acquired a lock that was extended for 200 s")
		}
	})
}

// snapshot returns a function that restarts the first nodes with the keys that they have now.
func (f *fleet) snapshot(nodes int) (crash func()) {
	synctest.Wait()
	keys := make([][]memnode.Held, nodes)
	for i := range keys {
		keys[i] = f.nodes[i].Keys()
	}
	return func() {
		f.restart(nodes, 0)
		for i, node := range f.nodes[:nodes] {
			for _, held := range node.Keys() {
				node.Drop(held.Key)
			}
			for _, held := range keys[i] {
				node.Put(held.Key, held.Value, held.Remaining)
			}
		}
	}
}

func TestQuarantineOfIndependentNodes_TimeIsAddedOnlyToThatOfOpenNodes(t *testing.T) {
	const add = "EVAL {redis-py: extend} 1 job one 100000 0"
	for crashed, want := range map[int]string{2: ":1", 3: inQuarantine} {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			at := f.restartableClient()
			at.expect(t, "SET job one NX PX 100000", "+OK")
			crash := f.snapshot(crashed)
			at.expect(t, add, ":1")
			crash()
			at.expect(t, add, want)
			if n := f.nodesKeeping(295 * time.Second); want == ":1" && n < 3 {
				t.Errorf("%d nodes keep the lock for three times 100 s, want a majority", n)
			}
		})
	}
}

// The owner has got its first permit at one gateway, and has moved to another permit at another gateway.
func TestQuarantineOfIndependentNodes_StaleSlotIsNotExtended(t *testing.T) {
	for _, where := range []string{"first gateway", "other gateway"} {
		t.Run(where, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, f *fleet) {
				at, other := f.restartableClient(), f.restartableClient()
				at.expect(t, "LOCK.ACQUIRE pool ann 100000 PERMITS 2 SLOT", "")
				crash := f.snapshot(5)
				first := f.nodes[0].Keys()[0].Key
				other.expect(t, "LOCK.RELEASE pool ann PERMITS 2", ":1")
				other.expect(t, "LOCK.ACQUIRE "+first+" bob 100000", ":1")
				other.expect(t, "LOCK.ACQUIRE pool ann 100000 PERMITS 2 SLOT", "")
				if crash(); where == "other gateway" {
					at = other
				}
				at.expect(t, "LOCK.EXTEND pool ann 200000 PERMITS 2", inQuarantine)
				if n := f.nodesKeeping(150 * time.Second); n > 0 {
					t.Errorf("%d nodes have extended the stale permit", n)
				}
			})
		})
	}
}

func TestQuarantineOfIndependentNodes_PermitWithSlotIsExtendedByItsName(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		at := f.restartableClient()
		at.expect(t, "LOCK.ACQUIRE pool ann 100000 PERMITS 2 SLOT", "")
		f.restart(5, 0)
		at.expect(t, "LOCK.EXTEND "+f.nodes[0].Keys()[0].Key+" ann 200000", ":1")
	})
}

// The release of the owner's earlier lease reaches the third node only after the owner has renewed that lease's stale copy.
func TestQuarantineOfIndependentNodes_DelayedReleaseDoesNotUndoRenewal(t *testing.T) {
	for _, isCached := range []bool{false, true} {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			first, late := f.clientWithReleaseDropper(2)
			second := f.restartableClient()
			if first.expect(t, "LOCK.ACQUIRE job ann 100000", ":1"); isCached {
				second.expect(t, "LOCK.EXTEND job ann 100000", ":1")
			}
			crash := f.snapshot(2)
			late.dropping.Store(true)
			first.expect(t, "LOCK.RELEASE job ann", ":1")
			first.expect(t, "LOCK.ACQUIRE job ann 100000", ":1")
			crash()
			second.expect(t, "LOCK.EXTEND job ann 200000", ":1")
			late.dropping.Store(false)
			time.Sleep(2 * time.Second)
			if n := f.nodesKeeping(150 * time.Second); n < 3 {
				t.Errorf("cached %v: %d nodes keep the extended lock, want a majority", isCached, n)
			}
		})
	}
}

// The third node misses the takeover of a repeated acquisition, whose TTL is shorter than the time that the owner has left.
func TestRepeatedAcquire_KeepsEarlierValueOnNodeThatMissedIt(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		at := f.restartableClient()
		at.expect(t, "LOCK.ACQUIRE job ann 100000", ":1")
		synctest.Wait()
		f.nodes[2].Refuse(errors.New("connection refused"))
		at.expect(t, "LOCK.ACQUIRE job ann 10000", ":1")
		synctest.Wait()
		f.nodes[2].Refuse(nil)
		time.Sleep(5 * time.Second)
		if n := f.nodesKeeping(90 * time.Second); n != 5 {
			t.Errorf("%d nodes keep the lock for the earlier TTL, want all", n)
		}
	})
}

// A release that has failed can be pending on all nodes.
func TestQuarantineOfIndependentNodes_ExtensionReplacesValueThatAllNodesHave(t *testing.T) {
	for _, kind := range []string{"", " PERMITS 2"} {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			f.restartableClient().expect(t, "LOCK.ACQUIRE job ann 100000"+kind, ":1")
			f.restart(5, 0)
			value := f.nodes[0].Keys()[0].Value
			f.restartableClient().expect(t, "LOCK.EXTEND job ann 200000"+kind, ":1")
			if synctest.Wait(); f.nodes[0].Keys()[0].Value == value {
				t.Errorf("the extension%s has kept the value", kind)
			}
		})
	}
}

func TestQuarantineOfIndependentNodes_ReleaseFindsValueThatOtherGatewayHasReplaced(t *testing.T) {
	for emptied := range 2 {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			first := f.restartableClient()
			first.expect(t, "LOCK.ACQUIRE job ann 100000", ":1")
			f.restart(5, emptied)
			f.restartableClient().expect(t, "LOCK.EXTEND job ann 200000", ":1")
			first.expect(t, "LOCK.RELEASE job ann", ":1")
			if synctest.Wait(); f.nodesKeeping(0) > 0 {
				t.Errorf("%d nodes emptied: %d nodes still have a key after the release", emptied, f.nodesKeeping(0))
			}
		})
	}
}

// The second TTL is shorter than what the nodes still have, so the gateway treats that extension as a shortening too.
func TestLibraryLock_PendingShorteningDoesNotUndoLaterOne(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		f.nodes = f.nodes[:1]
		first, late := f.clientWithReleaseDropper(0)
		first.expect(t, "SET job ann NX PX 190000", "+OK")
		late.dropping.Store(true)
		first.expect(t, "EVAL {redis-py: reacquire} 1 job ann 40000", ":1")
		f.restartableClient().expect(t, "EVAL {redis-py: reacquire} 1 job ann 90000", ":1")
		late.dropping.Store(false)
		time.Sleep(2 * time.Second)
		if f.nodesKeeping(80*time.Second) == 0 {
			t.Error("the node does not keep the lock for the second TTL")
		}
	})
}
