package redisnode_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// timeStandsStill is Lua code that gives term.lua a constant time and a replication lag of 0. However slowly the test runs,
// the script then never sees a canary time out, and never considers a replica unresponsive.
const timeStandsStill = `local function frozen(command, ...)
  if command == 'TIME' then return {'1', '0'} end
  local reply = redis.call(command, ...)
  return command == 'INFO' and string.gsub(reply, 'lag=%d+', 'lag=0') or reply
end
local redis = {call = frozen, pcall = frozen}
`

// A groupClient is a node that is connected to a replicated group of real servers. The group is out of quarantine, and the
// client holds the lock named "held".
type groupClient struct {
	t        *testing.T
	node     *redisnode.Node
	url      string
	guard    *quorum.Guard
	primary  *topology.Member
	replicas []*topology.Member
}

func newGroupClient(t *testing.T, replicas int) *groupClient {
	t.Helper()
	g, err := topology.StartGroup(t.Context(), topology.Config{Replicas: replicas})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	c := &groupClient{t: t, primary: g.Members[0], replicas: g.Members[1:], guard: &quorum.Guard{MaxTTL: time.Hour, Size: 1}}
	c.url = fmt.Sprintf("redis://%s?replicas=%d", c.primary.Addr(), replicas)
	c.node = openURL(t, c.url)
	c.open()
	return c
}

// open ends the quarantine of a new group, and acquires the lock named "held".
func (c *groupClient) open() {
	c.t.Helper()
	state := c.awaitVerdict(quorum.Op{Kind: quorum.Hello}, quorum.Mine).Guard
	c.awaitVerdict(quorum.Op{Kind: quorum.Open, Opening: &quorum.Opening{RunID: state.RunID, FirstAsked: state.FirstAsked}}, quorum.Mine)
	c.awaitVerdict(lockOp(quorum.Acquire, "held"), quorum.Mine)
}

func lockOp(kind quorum.Kind, key string) quorum.Op {
	return quorum.Op{Kind: kind, Key: key, Value: "value", TTL: time.Hour}
}

func (c *groupClient) ask(op quorum.Op) quorum.Answer {
	c.t.Helper()
	op.Guard = c.guard
	return ask(c.t, c.node, patience, op)
}

// awaitVerdict retries op until it gets an answer, because requests can fail on a busy machine. The answer must have the
// verdict want.
func (c *groupClient) awaitVerdict(op quorum.Op, want quorum.Verdict) (answer quorum.Answer) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprint("the group answers ", op.Kind), func() bool {
		answer = c.ask(op)
		return answer.Answered()
	})
	wantVerdict(c.t, answer, want)
	return answer
}

// awaitError repeats op, which must fail, until the error has the code. The error must be temporary.
func (c *groupClient) awaitError(op quorum.Op, code string) {
	c.t.Helper()
	testkit.Eventually(c.t, "the error has the code "+code, func() bool {
		answer := c.ask(op)
		wantVerdict(c.t, answer, quorum.Failed)
		err, is := errors.AsType[*quorum.NodeError](answer.Err)
		return is && err.Code == code && !err.Permanent
	})
}

// reconnect breaks the link of a replica, and waits until the replica has a new one.
func (c *groupClient) reconnect(replica *topology.Member) {
	c.t.Helper()
	before := readReplication(c.t, c.primary.Client).attachments()
	testkit.Must(c.t, replica.Do(c.t.Context(), "CLIENT", "KILL", "TYPE", "master"))
	testkit.Eventually(c.t, "the replica reconnects", func() bool { return readReplication(c.t, c.primary.Client).attachments() > before })
}

// When a replica reconnects, term.lua must find out whether a majority of the group stayed attached to the primary. It makes
// a write, called a canary, that a replica which stayed attached has to acknowledge. Until that acknowledgement arrives, the
// group renews existing locks, but grants no new ones.
func TestProveGroup_RenewsButGrantsNoLocksAfterReplicaReconnectsUntilOtherReplicaAcks(t *testing.T) {
	redisnode.PrependToTermScript(t, timeStandsStill)
	c := newGroupClient(t, 2)
	c.replicas[0].StallReplication()
	c.reconnect(c.replicas[1])

	c.awaitVerdict(lockOp(quorum.Extend, "held"), quorum.Mine)
	for _, op := range []quorum.Op{
		lockOp(quorum.Acquire, "refused"), {Kind: quorum.Inspect, Key: "free", Guarded: true}, {Kind: quorum.Inspect, Key: "held", Resumes: true},
	} {
		c.awaitError(op, "TERM")
	}
	if state := c.awaitVerdict(quorum.Op{Kind: quorum.Hello}, quorum.Mine).Guard; state.Refusal == nil || !state.Term.Avoidable {
		t.Errorf("Hello returned %+v, want a refusal because of a canary", state)
	}

	c.replicas[0].ResumeReplication()
	c.awaitVerdict(lockOp(quorum.Acquire, "granted"), quorum.Mine)
}

// A replica has reconnected, and the primary is waiting for the other replica to acknowledge a canary (a test write). The
// primary executes an acquire during that wait. The canary then times out, which starts a quarantine before the replicas have
// confirmed the acquire. The acquire must be reported as Quarantined.
func TestProveGroup_QuarantinesAcquireIfNoReplicaAcksInTimeAfterReconnection(t *testing.T) {
	redisnode.PrependToTermScript(t, timeStandsStill+`if redis.call('EXISTS', 'refused') == 1 then
  local canary = redis.call('HGET', KEYS[1], 'probe')
  if canary then redis.call('HSET', KEYS[1], 'probe', (string.gsub(canary, '%d+$', '99000000'))) end -- times out
end
`)
	c := newGroupClient(t, 2)
	c.replicas[0].StallReplication()
	c.reconnect(c.replicas[1])
	c.awaitVerdict(lockOp(quorum.Extend, "held"), quorum.Mine)
	c.awaitVerdict(lockOp(quorum.Acquire, "refused"), quorum.Quarantined)
}

func TestProveGroup_RenewsLocksWhenPrimaryIsOutOfMemory(t *testing.T) {
	redisnode.PrependToTermScript(t, timeStandsStill)
	c := newGroupClient(t, 2)
	testkit.Must(t, c.primary.Do(t.Context(), "CONFIG", "SET", "maxmemory", 1))
	c.awaitVerdict(lockOp(quorum.Extend, "held"), quorum.Mine)

	c.reconnect(c.replicas[0])
	// The handshake of this new node runs term.lua, which has to write either the canary or the new replication counters.
	c.node = openURL(t, c.url)
	c.awaitVerdict(lockOp(quorum.Extend, "held"), quorum.Mine)
	testkit.Eventually(t, "the canary is verified", func() bool {
		state := c.ask(quorum.Op{Kind: quorum.Hello, Confirmed: true}).Guard
		return state != nil && state.Open && state.Refusal == nil
	})
	c.awaitError(lockOp(quorum.Acquire, "refused"), "OOM")

	for _, replica := range c.replicas {
		replica.StallReplication()
	}
	c.awaitError(lockOp(quorum.Extend, "held"), "REPLICAS")
}

func TestProveGroup_RenewsLocksDespiteReplicationLag(t *testing.T) {
	t.Parallel()
	c := newGroupClient(t, 1)
	c.replicas[0].Link.Delay(faultproxy.Both, 300*time.Millisecond, 0)
	c.awaitVerdict(lockOp(quorum.Extend, "held"), quorum.Mine)
}

// The only replica has reconnected, so the group needs a quarantine. A read-only observer must not start the quarantine, and
// must not report a key as free either. The next ordinary client starts the quarantine.
func TestProveGroup_ObserverReportsPendingQuarantineWithoutStartingIt(t *testing.T) {
	t.Parallel()
	c := newGroupClient(t, 1)
	testkit.Must(t, c.node.Close())
	c.reconnect(c.replicas[0])
	c.node = openURL(t, c.url)
	c.node.ObserveOnly()

	state := c.awaitVerdict(quorum.Op{Kind: quorum.Hello}, quorum.Mine).Guard
	if !state.Open || state.Refusal == nil || state.Term.Pending != quorum.TermReconnection || state.Term.Cause != quorum.TermFirstUse {
		t.Errorf("the observer sees %+v, want an open group with a pending term", state)
	}
	c.awaitError(quorum.Op{Kind: quorum.Inspect, Key: "free", Guarded: true}, "TERM")

	c.node = openURL(t, c.url)
	state = c.awaitVerdict(quorum.Op{Kind: quorum.Hello}, quorum.Mine).Guard
	if state.Open || state.Term.Pending != quorum.NoTermCause || state.Term.Cause != quorum.TermReconnection {
		t.Errorf("a client sees %+v, want a quarantine because of the reconnection", state)
	}
}

func TestProveGroup_MoreReplicasThanDeclaredIsTemporaryError(t *testing.T) {
	t.Parallel()
	c := newGroupClient(t, 2)
	c.node = openURL(t, fmt.Sprintf("redis://%s?replicas=1", c.primary.Addr()))
	c.awaitError(lockOp(quorum.Extend, "held"), "REPLICAS")
}
