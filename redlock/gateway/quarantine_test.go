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
	"redis-py":  {setLock, "EVAL {redis-py: extend} 1 @ one 200000 0", "EVAL {redis-py: release} 1 @ one", ":1"},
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

// The gateway shortens a lock with a release that keeps the key for a while, and repeats that release until the node replies.
func TestQuarantineOfIndependentNodes_DelayedShorteningDoesNotUndoRenewal(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		var nodes []quorum.Node
		for _, node := range f.nodes {
			nodes = append(nodes, node.Connect())
		}
		late := &releaseDropper{Node: nodes[2]}
		nodes[2] = late
		l, err := redlock.NewWithNodes(nodes, redlock.WithMaxTTL(10*time.Minute), redlock.WithClock(f.clock))
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		s := f.serve(l)
		first, second := &groupClient{s.dialDatabase1(), s}, f.restartableClient()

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

func TestQuarantineOfIndependentNodes_AddedTimeCountsFromExtensionThatNodesLost(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		at := f.restartableClient()
		at.expect(t, "SET job one NX PX 100000", "+OK")
		synctest.Wait()
		snapshot := f.nodes[0].Keys()[0]
		at.expect(t, "EVAL {redis-py: extend} 1 job one 100000 0", ":1")
		f.restart(5, 0)
		for _, node := range f.nodes {
			node.Put(snapshot.Key, snapshot.Value, snapshot.Remaining)
		}
		at.expect(t, "EVAL {redis-py: extend} 1 job one 100000 0", ":1")
		if n := f.nodesKeeping(295 * time.Second); n != 5 {
			t.Errorf("%d nodes keep the lock for three times 100 s, want all", n)
		}
	})
}
