package redisnode

import (
	"cmp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// nodeWithLanes returns a group's node with a main connection and two lanes. None of them has a socket.
func nodeWithLanes(t *testing.T, now time.Time) *Node {
	n := &Node{group: newGroup(0), closed: true} // a closed node sets no timer and opens no connection
	n.box.oneInFlight = true
	n.link = &link{state: &quorum.GuardState{}, heard: now, lanes: laneSet{fastest: minLaneDelay}}
	for range 2 {
		lane := &link{main: n.link, heard: now}
		n.link.lanes.open = append(n.link.lanes.open, lane)
	}
	t.Cleanup(func() { _ = n.work.Wait() })
	return n
}

func sendOn(keys ...string) (requests []*request) {
	for _, key := range keys {
		requests = append(requests, &request{op: quorum.Op{Kind: quorum.Acquire, Key: key}, pooled: true})
	}
	return requests
}

func TestChooseConnection_KeepsOrderOfEachKey(t *testing.T) {
	const wait, main, firstLane, secondLane = -1, 0, 1, 2
	asked := func(key string) []*request { return []*request{{op: quorum.Op{Kind: quorum.Release, Key: key}}} }
	hello := func() []*request { return []*request{{op: quorum.Op{Kind: quorum.Hello}, pooled: true}} }
	timedOut := func(key string) []*request { return []*request{sendOn(key)[0].fail(nil)} }
	distinct := func(count int) (requests []*request) {
		for i := range count {
			requests = append(requests, sendOn(strconv.Itoa(i))...)
		}
		return requests
	}
	for name, tc := range map[string]struct {
		onMain, onLane, waiting, resend []*request
		want                            int
	}{
		"idle node":                      {waiting: sendOn("a"), want: main},
		"another key on main":            {onMain: sendOn("a"), waiting: sendOn("b"), want: firstLane},
		"another key on a lane":          {onLane: sendOn("a"), waiting: sendOn("b"), want: main},
		"other keys on both":             {onMain: sendOn("a"), onLane: sendOn("b"), waiting: sendOn("c"), want: secondLane},
		"same key on main":               {onMain: sendOn("a", "b"), waiting: sendOn("c", "b"), want: wait},
		"same key on a lane":             {onLane: sendOn("a"), waiting: sendOn("a"), want: wait},
		"same key has timed out":         {onLane: timedOut("a"), waiting: sendOn("a"), want: wait},
		"same key will never be sent":    {onLane: sendOn("a"), waiting: append(timedOut("a"), sendOn("b")...), want: main},
		"same key ends a full call":      {onLane: sendOn("a"), waiting: append(distinct(maxBatch-1), sendOn("a")...), want: wait},
		"same key at position 129":       {onLane: sendOn("a"), waiting: append(distinct(maxBatch), sendOn("a")...), want: wait},
		"same key at position 512":       {onLane: sendOn("a"), waiting: append(distinct(backlog-1), sendOn("a")...), want: wait},
		"other keys in several calls":    {onLane: sendOn("a"), waiting: distinct(backlog), want: main},
		"backlog that may be reordered":  {onLane: sendOn("a"), waiting: append(distinct(backlog), sendOn("a")...), want: wait},
		"backlog on an idle node":        {waiting: distinct(backlog + 1), want: main},
		"resend":                         {onMain: sendOn("a"), resend: sendOn("b"), waiting: sendOn("b"), want: wait},
		"Ask waits for main":             {onMain: sendOn("a"), waiting: asked("b"), want: wait},
		"Ask waits for a lane":           {onLane: sendOn("a"), waiting: asked("b"), want: wait},
		"call of guard.lua is waiting":   {onMain: sendOn("a"), waiting: hello(), want: wait},
		"call of guard.lua is in flight": {onMain: hello(), waiting: sendOn("a"), want: wait},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			n := nodeWithLanes(t, now)
			links := append([]*link{n.link}, n.link.lanes.open...)
			for i, requests := range [][]*request{tc.onMain, tc.onLane} {
				if requests != nil {
					n.boxOf(links[i]).send(&batch{requests: requests}, now)
				}
			}
			for _, r := range tc.waiting {
				if n.box.push(r); r.settled {
					n.box.live--
				}
			}
			n.box.repeat(tc.resend, false)
			if got := slices.Index(links, n.chooseConnection(n.link, now)); got != tc.want {
				t.Errorf("chose connection %d, want %d", got, tc.want)
			}
		})
	}
}

func TestChooseConnection_ClosesUnusableLane(t *testing.T) {
	for name, spoil := range map[string]func(main, lane *link){
		"lane in another term":   func(_, lane *link) { lane.term.ID = "other" },
		"term pending on lane":   func(_, lane *link) { lane.term.Pending = quorum.TermReconnection },
		"term pending on main":   func(main, _ *link) { main.term.Pending = quorum.TermReconnection },
		"old credentials":        func(_, lane *link) { lane.outdated = true },
		"main is being replaced": func(main, _ *link) { main.outdated = true },
		"main has lost its data": func(main, _ *link) { main.stale = true },
		"lane unused for long":   func(_, lane *link) { lane.heard = lane.heard.Add(-laneIdleTime) },
		"replicas are near":      func(main, _ *link) { main.lanes.fastest = minLaneDelay - 1 },
		"another lane failed":    func(main, _ *link) { main.lanes.retryAt = main.heard.Add(laneBackoff) },
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			n := nodeWithLanes(t, now)
			lane := n.link.lanes.open[0]
			n.box.send(&batch{requests: sendOn("a")}, now)
			n.box.push(sendOn("b")[0])
			spoil(n.link, lane)
			if n.chooseConnection(n.link, now) == lane || n.boxOf(lane) != nil {
				t.Error("the lane is still in use")
			}
		})
	}
}

// Otherwise the next connection could overtake the batch on the lane, whose requests would never be answered either.
func TestReplacement_WaitsForLanes(t *testing.T) {
	for name, spoil := range map[string]func(n *Node){
		"stale connection": func(n *Node) { n.link.stale = true },
		"successor":        func(n *Node) { n.successor = new(link) },
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			n := nodeWithLanes(t, now)
			n.closed = false
			main := n.link
			main.lanes.open[0].box.send(&batch{requests: sendOn("a")}, now)
			n.box.push(sendOn("b")[0])
			spoil(n)
			if _, b := n.next(now, true); b != nil || n.link != main {
				t.Error("the node has sent a batch or replaced the connection")
			}
		})
	}
}

func TestLaneReply_MarksMainConnection(t *testing.T) {
	n := nodeWithLanes(t, time.Now())
	lane := n.link.lanes.open[0]
	lane.stale, lane.outdated = true, true
	n.noteLaneReply(lane, new(batch))
	if !n.link.stale || !n.link.outdated {
		t.Errorf("the main connection has stale = %v and outdated = %v, want both", n.link.stale, n.link.outdated)
	}
}

func TestLane_UsesGuardStateOfMainConnection(t *testing.T) {
	now := time.Now()
	n := nodeWithLanes(t, now)
	lane := n.link.lanes.open[0]
	n.box.push(sendOn("a")[0])
	if n.take(lane, now); lane.state != n.link.state {
		t.Error("the lane's answers would carry the guard state of its own handshake")
	}
}

// If the primary vanishes while only a lane is in use, the next batch must not spend another suspectAfter on the main connection.
func TestSilentLane_TakesUnheardMainConnectionWithIt(t *testing.T) {
	for name, tc := range map[string]struct {
		// heard is when the latest reply has arrived on the main connection, relative to the start of the test.
		heard    time.Duration
		wantKept bool
	}{
		"main connection replies":  {time.Hour, true},
		"main connection is quiet": {-recently, false},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			n := nodeWithLanes(t, now.Add(-suspectAfter))
			n.writing = true // keeps the node from looking at the sockets
			main, lane := n.link, n.link.lanes.open[0]
			main.heard = now.Add(tc.heard)
			lane.box.send(new(batch), lane.heard)
			opened := new(link)
			n.dropSilentLinks(opened)
			if n.boxOf(lane) != nil {
				t.Error("the silent lane is still in use")
			}
			if kept := n.link == main; kept != tc.wantKept {
				t.Errorf("the main connection is kept: %v, want %v", kept, tc.wantKept)
			}
			if !cmp.Or(n.link, opened).lanes.retryAt.After(now) {
				t.Error("the node may open another lane at once")
			}
		})
	}
}
