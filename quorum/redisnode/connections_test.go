package redisnode_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/conntest"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// idlePeriod is longer than the time after which a node no longer relies on an unused connection.
const idlePeriod = 1100 * time.Millisecond

type mailbox chan quorum.Answer

func (m mailbox) Receive(ans quorum.Answer) { m <- ans }

// A relayedNode is a node that reaches its server over one kind of connection.
type relayedNode struct {
	*testing.T
	kind   conntest.Kind
	server *fakeredis.Server
	relay  *conntest.Relay
	node   *redisnode.Node
}

func openRelayed(t *testing.T, kind conntest.Kind) *relayedNode {
	n := &relayedNode{T: t, kind: kind, server: fakeredis.New(0, clock.Process(), fakeredis.Config{Uptime: time.Hour})}
	t.Cleanup(func() { testkit.Must(t, n.server.Close()) })
	n.relay = kind.Start(t, n.server.Link(0).Dial)
	var err error
	n.node, err = redisnode.New(n.relay.Options(), clock.Process())
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, n.node.Close()) })
	n.node.WatchQuarantine(func() {})
	n.warmUp()
	return n
}

// warmUp makes enough successful calls in a row for callers to read their own replies, if the kind allows that.
func (n *relayedNode) warmUp() {
	n.Helper()
	testkit.EventuallySucceeds(n, "the node works", func() (err error) {
		for i := 0; i < 20 && err == nil; i++ {
			err = (<-n.fetch(n.Context(), patience, acquire("warm"))).Err
		}
		return err
	})
}

func (n *relayedNode) fetch(ctx context.Context, timeout time.Duration, op quorum.Op) mailbox {
	m := make(mailbox, 1)
	n.node.Fetch(ctx, op, time.Now().Add(timeout), m)
	return m
}

// wantGrantAfter checks that the first request after event succeeds, and returns its answer. In real time, a stall of the machine can
// make a healthy connection look silent, so that the node replaces it in the middle of a trial. A failed trial is therefore repeated.
func (n *relayedNode) wantGrantAfter(event func()) quorum.Answer {
	n.Helper()
	for trial := 1; ; trial++ {
		event()
		answer := <-n.fetch(n.Context(), patience, acquire("key"))
		if n.kind.InMemory() || trial == 5 || answer.Answered() {
			wantVerdict(n, answer, quorum.Mine)
			return answer
		}
		n.warmUp()
	}
}

// within fails the test if f takes longer than limit. In real time, it allows for stalls of the machine.
func (n *relayedNode) within(limit time.Duration, what string, f func()) {
	n.Helper()
	if !n.kind.InMemory() {
		limit += patience
	}
	began := time.Now()
	if f(); time.Since(began) > limit {
		n.Errorf("%s took %v, want at most %v", what, time.Since(began), limit)
	}
}

// Every kind of connection that a Dialer may return meets every event.
func TestConnections_EveryKindSurvivesEveryEvent(t *testing.T) {
	// Not parallel: the cells would take the CPU time of tests that are sensitive to it.
	//
	// The cells mostly sleep, so more of them run at once than t.Parallel would allow. But their servers interpret Lua in this process,
	// and on a busy machine, too many cells starve each other until their connections count as silent.
	var cells sync.WaitGroup
	slots := make(chan struct{}, 12)
	for event, test := range map[string]func(*relayedNode){
		"idle close":                     idleClose,
		"restart":                        restart,
		"silent drop":                    silentDrop,
		"frozen server":                  frozenServer,
		"canceled context":               canceledContext,
		"Close":                          closeWhileFrozen,
		"tool on a frozen server":        toolOnFrozenServer,
		"subscription on a stuck server": subscriptionOnStuckServer,
	} {
		for _, kind := range conntest.Kinds() {
			slots <- struct{}{}
			cells.Go(func() {
				defer func() { <-slots }()
				kind.Run(t, event, func(t *testing.T) { test(openRelayed(t, kind)) })
			})
		}
	}
	cells.Wait()
}

// The first request after the server has closed the connection succeeds.
func idleClose(n *relayedNode) {
	n.wantGrantAfter(func() {
		connections := n.relay.Connections()
		n.relay.CloseConnections()
		testkit.Eventually(n, "a read loop that is awake has noticed the end", func() bool {
			state := n.node.Pipe().State()
			return state.ReadLoopSleeps || !state.Connected || n.relay.Connections() > connections
		})
		time.Sleep(20 * time.Millisecond) // the node checks only a connection that has been quiet
	})
}

// An idle node reconnects by itself, which starts the server's quarantine.
func restart(n *relayedNode) {
	before := n.relay.Connections()
	n.server.Kill(false)
	n.server.Restart()
	testkit.Eventually(n, "the node has reconnected", func() bool { return n.relay.Connections() > before && n.node.Pipe().State().Connected })
	n.warmUp()
}

// The first request after an idle period is sent again on a new connection, within its own timeout.
func silentDrop(n *relayedNode) {
	answer := n.wantGrantAfter(func() {
		time.Sleep(idlePeriod)
		n.relay.DropSilently("")
	})
	if n.kind.InMemory() && !answer.Resent {
		n.Error("the answer does not say that the request was resent")
	}
}

// Requests fail by their deadline, also when writes block.
func frozenServer(n *relayedNode) {
	const timeout = 50 * time.Millisecond
	n.relay.Freeze()
	for range 3 {
		n.within(timeout, "a request", func() {
			if answer := <-n.fetch(n.Context(), timeout, acquire("key")); answer.Answered() {
				n.Errorf("a frozen server has replied %v", answer.Verdict)
			}
		})
	}
	n.relay.Thaw()
	n.warmUp()
}

// Fetch and Ask return when their context is done, also when writes block.
func canceledContext(n *relayedNode) {
	const delay = 10 * time.Millisecond
	n.relay.Freeze()
	for range 3 {
		ctx, cancel := context.WithCancel(n.Context())
		time.AfterFunc(delay, cancel)
		n.within(delay, "Fetch and Ask", func() {
			n.fetch(ctx, patience, acquire("key"))
			wantVerdict(n, n.node.Ask(ctx, []quorum.Op{acquire("key")})[0], quorum.Failed)
		})
	}
	n.relay.Thaw()
	n.warmUp()
}

// Close fails the request in flight, and does not wait for a frozen server to take the alert with which TLS ends a connection.
func closeWhileFrozen(n *relayedNode) {
	n.relay.Freeze()
	answer := make(mailbox, 1)
	n.node.Send(acquire("key"), time.Now().Add(patience), answer)
	time.Sleep(10 * time.Millisecond) // a write in progress would make TLS omit the alert
	n.within(100*time.Millisecond, "Close", func() { testkit.Must(n, n.node.Close()) })
	wantVerdict(n, <-answer, quorum.Failed)
}

// The administrative tools send their commands through go-redis, which relies on deadlines.
func toolOnFrozenServer(n *relayedNode) {
	const timeout = 200 * time.Millisecond
	n.relay.Freeze()
	defer time.AfterFunc(2*patience, n.relay.Thaw).Stop() // turns a hang into a failure
	ctx, cancel := context.WithTimeout(n.Context(), timeout)
	defer cancel()
	n.within(2*timeout, "Examine", func() {
		if _, err := n.node.Examine(ctx); err == nil {
			n.Error("Examine has succeeded on a frozen server")
		}
	})
}

// A subscriber whose write blocks gives up its connection, and subscribes again.
func subscriptionOnStuckServer(n *relayedNode) {
	listening := make(chan struct{}, 100)
	defer n.node.Announcements("key", "", func(quorum.Announcement) { listening <- struct{}{} })()
	<-listening
	before := n.relay.Connections()
	n.relay.Freeze()
	for _, key := range []string{"taken by the pending read", "blocked"} {
		n.Cleanup(n.node.Announcements(key, "", func(quorum.Announcement) {}))
		time.Sleep(10 * time.Millisecond)
	}
	testkit.Eventually(n, "the subscriber has reconnected", func() bool { return n.relay.Connections() > before })
	n.relay.Thaw()
	<-listening
}

// noWritesFromReadLoop fails the test if the goroutine that reads the replies writes. Whether that deadlocks depends on the scheduler.
type noWritesFromReadLoop struct {
	net.Conn
	t *testing.T
}

func (c noWritesFromReadLoop) Write(b []byte) (int, error) {
	if strings.Contains(string(debug.Stack()), ".readLoop(") {
		c.t.Error("the read loop writes to a connection without a buffer")
	}
	return c.Conn.Write(b)
}

// On a net.Pipe, miniredis reads no command while it writes a reply. A reader that writes, or waits for a writer, deadlocks with it
// until a timeout.
func TestConnectionWithoutBuffer_DoesNotDeadlockUnderLoad(t *testing.T) {
	for name, start := range map[string]func(t *testing.T, node *redisnode.Node, key string, done func()){
		"requests": func(t *testing.T, node *redisnode.Node, key string, done func()) {
			go func() {
				defer done()
				if err := node.Ask(t.Context(), []quorum.Op{{Kind: quorum.Inspect, Key: key}})[0].Err; err != nil {
					t.Error(err)
				}
			}()
		},
		"subscriptions": func(t *testing.T, node *redisnode.Node, key string, done func()) {
			t.Cleanup(node.Announcements(key, "", func(quorum.Announcement) { done() }))
		},
	} {
		conntest.Pipe.Run(t, name, func(t *testing.T) {
			server := miniredis.NewMiniRedis()
			t.Cleanup(server.Close)
			dial := func(context.Context, string, string) (net.Conn, error) {
				c, err := server.Dial()
				return noWritesFromReadLoop{c, t}, err
			}
			node, err := redisnode.New(&redis.Options{Addr: "miniredis", Dialer: dial}, clock.Process())
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, node.Close()) })
			var pending sync.WaitGroup
			began := time.Now()
			for i := range 1000 {
				pending.Add(1)
				if start(t, node, fmt.Sprint("key", i), sync.OnceFunc(pending.Done)); i%200 == 0 {
					synctest.Wait()
				}
				runtime.Gosched()
			}
			if pending.Wait(); time.Since(began) > 100*time.Millisecond {
				t.Errorf("the calls took %v, want no wait for a timeout", time.Since(began))
			}
		})
	}
}

// What happens to a request on a dead connection does not depend on the kind, so these cases use one that allows virtual time.
func TestIdleConnection_ResendsOnlyWhatIsSafe(t *testing.T) {
	t.Parallel()
	const timeout = 400 * time.Millisecond
	release := quorum.Op{Kind: quorum.Release, Key: "warm", Value: acquire("warm").Value}
	evict := quorum.Op{Kind: quorum.Release, Key: "evicted key", Value: quorum.SharedValue}
	drop := func(n *relayedNode) { n.relay.DropSilently("") }
	dropReplies := func(n *relayedNode) { n.relay.DropReplies() }
	reset := func(n *relayedNode) { drop(n); time.AfterFunc(time.Millisecond, n.relay.CloseConnections) }
	freeze := func(n *relayedNode) { n.relay.Freeze() }
	kill := func(n *relayedNode) { drop(n); n.server.Kill(false) }
	resetAndKill := func(n *relayedNode) { reset(n); n.server.Kill(false) }
	for name, tc := range map[string]struct {
		idle   time.Duration
		fault  func(*relayedNode)
		op     quorum.Op
		want   quorum.Verdict
		resent bool
	}{
		"a healthy connection":             {idlePeriod, func(*relayedNode) {}, acquire("key"), quorum.Mine, false},
		"an acquire is lost":               {idlePeriod, drop, acquire("key"), quorum.Mine, true},
		"an acquire causes a reset":        {idlePeriod, reset, acquire("key"), quorum.Mine, true},
		"the reply to an acquire is lost":  {idlePeriod, dropReplies, acquire("key"), quorum.Mine, true},
		"the reply to a release is lost":   {idlePeriod, dropReplies, release, quorum.Free, true},
		"an eviction of readers is lost":   {idlePeriod, drop, evict, quorum.Failed, false},
		"the connection was not idle":      {0, reset, acquire("key"), quorum.Failed, false},
		"the server is frozen":             {idlePeriod, freeze, acquire("key"), quorum.Failed, false},
		"the server is gone":               {idlePeriod, kill, acquire("key"), quorum.Failed, false},
		"the server is gone after a reset": {idlePeriod, resetAndKill, acquire("key"), quorum.Failed, false},
	} {
		kind := conntest.Pipe
		kind.Run(t, name, func(t *testing.T) {
			n := openRelayed(t, kind)
			time.Sleep(tc.idle)
			tc.fault(n)
			answer := <-n.fetch(t.Context(), timeout, tc.op)
			if wantVerdict(t, answer, tc.want); answer.Resent != tc.resent {
				t.Errorf("Resent = %v, want %v", answer.Resent, tc.resent)
			}
			if errors.Is(answer.Err, quorum.ErrUnsent) {
				t.Errorf("the error %q matches ErrUnsent, although the first copy was sent", answer.Err)
			}
			if copies := n.relay.Requests(evict.Key); tc.op.Value == evict.Value && copies != 1 {
				t.Errorf("the eviction was sent %d times, want once", copies)
			}
		})
	}
}
