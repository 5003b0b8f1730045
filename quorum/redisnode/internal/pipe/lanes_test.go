package pipe

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// pipeWithLanes returns a group's node with a main connection and two lanes. None of them has a socket.
func pipeWithLanes(t *testing.T, now time.Time) *Pipe {
	p := &Pipe{group: newGroup(0), closed: true} // a closed node sets no timer and opens no connection
	p.box.oneInFlight = true
	p.link = &link{state: &quorum.GuardState{}, heard: now, lanes: laneSet{fastest: minLaneDelay}}
	for range 2 {
		lane := &link{main: p.link, heard: now}
		p.link.lanes.open = append(p.link.lanes.open, lane)
	}
	t.Cleanup(func() { _ = p.work.Wait() })
	return p
}

func sendOn(keys ...string) (requests []*request) {
	for _, key := range keys {
		requests = append(requests, &request{op: quorum.Op{Kind: quorum.Acquire, Key: key}})
	}
	return requests
}

func TestChooseConnection_KeepsOrderOfEachKey(t *testing.T) {
	const wait, main, firstLane, secondLane = -1, 0, 1, 2
	asked := func(key string) []*request {
		return []*request{{op: quorum.Op{Kind: quorum.Release, Key: key}, ordered: true}}
	}
	hello := func() []*request { return []*request{{op: quorum.Op{Kind: quorum.Hello}}} }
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
			p := pipeWithLanes(t, now)
			links := append([]*link{p.link}, p.link.lanes.open...)
			for i, requests := range [][]*request{tc.onMain, tc.onLane} {
				if requests != nil {
					p.boxOf(links[i]).send(&batch{requests: requests}, now)
				}
			}
			for _, r := range tc.waiting {
				if p.box.push(r); r.settled {
					p.box.live--
				}
			}
			p.box.repeat(tc.resend, false)
			if got := slices.Index(links, p.chooseConnection(p.link, now)); got != tc.want {
				t.Errorf("chose connection %d, want %d", got, tc.want)
			}
		})
	}
}

func TestRunsAlone_IsTrueForAskButNotForSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Pipe{writing: true} // the requests stay in the outbox
		op := quorum.Op{Kind: quorum.Inspect, Key: "key"}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		p.Send(op, time.Now().Add(time.Hour), nil)
		defer p.timer.Stop()
		go p.Ask(ctx, []quorum.Op{op})
		synctest.Wait()
		if sent, asked := p.box.waiting[0].runsAlone(), p.box.waiting[1].runsAlone(); sent || !asked {
			t.Errorf("runsAlone() = %t for Send and %t for Ask, want false and true", sent, asked)
		}
	})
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
			p := pipeWithLanes(t, now)
			lane := p.link.lanes.open[0]
			p.box.send(&batch{requests: sendOn("a")}, now)
			p.box.push(sendOn("b")[0])
			spoil(p.link, lane)
			if p.chooseConnection(p.link, now) == lane || p.boxOf(lane) != nil {
				t.Error("the lane is still in use")
			}
		})
	}
}

// Otherwise the next connection could overtake the batch on the lane, whose requests would never be answered either.
func TestReplacement_WaitsForLanes(t *testing.T) {
	for name, spoil := range map[string]func(p *Pipe){
		"stale connection": func(p *Pipe) { p.link.stale = true },
		"successor":        func(p *Pipe) { p.replacement.successor = new(link) },
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			p := pipeWithLanes(t, now)
			p.closed = false
			main := p.link
			main.lanes.open[0].box.send(&batch{requests: sendOn("a")}, now)
			p.box.push(sendOn("b")[0])
			spoil(p)
			if _, b := p.next(now, true); b != nil || p.link != main {
				t.Error("the node has sent a batch or replaced the connection")
			}
		})
	}
}

func TestLaneReply_MarksMainConnection(t *testing.T) {
	p := pipeWithLanes(t, time.Now())
	lane := p.link.lanes.open[0]
	lane.stale, lane.outdated = true, true
	p.noteLaneReply(lane, new(batch))
	if !p.link.stale || !p.link.outdated {
		t.Errorf("the main connection has stale = %v and outdated = %v, want both", p.link.stale, p.link.outdated)
	}
}

func TestLane_UsesGuardStateOfMainConnection(t *testing.T) {
	now := time.Now()
	p := pipeWithLanes(t, now)
	lane := p.link.lanes.open[0]
	p.box.push(sendOn("a")[0])
	if p.take(lane, now); lane.state != p.link.state {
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
			p := pipeWithLanes(t, now.Add(-suspectAfter))
			p.writing = true // keeps the node from looking at the sockets
			main, lane := p.link, p.link.lanes.open[0]
			main.heard = now.Add(tc.heard)
			lane.box.send(new(batch), lane.heard)
			opened := new(link)
			p.dropSilentLinks(opened)
			if p.boxOf(lane) != nil {
				t.Error("the silent lane is still in use")
			}
			if kept := p.link == main; kept != tc.wantKept {
				t.Errorf("the main connection is kept: %v, want %v", kept, tc.wantKept)
			}
			if !cmp.Or(p.link, opened).lanes.retryAt.After(now) {
				t.Error("the node may open another lane at once")
			}
		})
	}
}
