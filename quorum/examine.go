package quorum

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum/internal/liveness"
	"golang.org/x/sync/errgroup"
)

// An Examiner is a Node that can report how its server is configured.
type Examiner interface {
	Node
	// Examine asks the server for its configuration and changes nothing. It returns by the end of ctx. The error is a
	// [*NodeError] if the server did not answer at all.
	Examine(ctx context.Context) (Examination, error)
}

// A sentinelExaminer is a node that can ask its Sentinels about their state, even while it has no primary.
type sentinelExaminer interface {
	ExamineSentinels(ctx context.Context) []SentinelExamination
}

// A surveyor is a node that can find out more about its servers, once the trial lock has been tried.
type surveyor interface {
	Survey(ctx context.Context, request survey.Request, seen *NodeExamination) survey.Report
}

// A dialer is a node that can open a network connection in advance, within a time limit of its own.
type dialer interface {
	Dial(ctx context.Context) error
}

// An Examination is what a server reports about itself. Fields that it does not report are zero.
type Examination struct {
	// Product is "redis" or another server's name, and Version is its own version.
	Product, Version string
	// RunID identifies the present run of the server's process, and Uptime is for how long it has run.
	RunID  string
	Uptime time.Duration
	// Role is "master" for a server that accepts writes. Replicas is the number of its replicas.
	Role     string
	Replicas int
	// Cluster means that the server is part of a Redis Cluster.
	Cluster bool
	// Policy is the server's eviction policy: what it does when its memory limit is reached. MaxMemory is that limit
	// in bytes, 0 for none. Used is the memory in use, and Evicted the number of keys that were evicted.
	Policy                   string
	MaxMemory, Used, Evicted int64
	// AppendOnly is true if the append-only file (AOF) is enabled. Fsync is the appendfsync setting: "always", "everysec"
	// or "no". LazyRewrites is true if the server skips fsync, whatever Fsync says, during a snapshot or an AOF rewrite.
	AppendOnly   bool
	Fsync        string
	LazyRewrites bool
	// Exposed is true if other machines can reach the server. NoLogin is true if it accepts commands without
	// authentication, and PlainLogin if it accepts passwords over connections without TLS.
	Exposed, NoLogin, PlainLogin bool
	// Refused lists the commands that the server's user may not call: "INFO", "CONFIG GET", "PUBSUB NUMSUB" on a server that
	// takes part in replication and, on a replicated group, "WAIT" and "CLUSTER NODES".
	Refused []string
	// NoInfoInScripts is true if the server provides INFO to clients, but not to Lua scripts.
	NoInfoInScripts bool
	// Unreported lists those of the fields connected_slaves, maxmemory_policy and aof_enabled that INFO lacks. Replicas, Policy
	// and AppendOnly are then unknown.
	Unreported []string
	// IsSentinel is true if the server is a Sentinel. Watched is true if Sentinels monitor the server.
	IsSentinel, Watched bool
	// GroupURLs is set if the node is declared as a single server, but has replicas or belongs to a Sentinel or Cluster
	// deployment, or if it is the fixed address of a group that Sentinels monitor. It holds the URL that declares the group,
	// without credentials; a Sentinel has one for each primary that it monitors. Parts that the server does not reveal are
	// placeholders in capitals.
	GroupURLs []string
	// OtherDatabases lists the server's other databases that have keys.
	OtherDatabases OtherDatabases
	// Group is set if the node is a replicated group. The other fields then describe its primary.
	Group *GroupExamination
}

// A GroupExamination is what the servers of a replicated group report about the group.
type GroupExamination struct {
	// Primary is the network address at which the primary was reached.
	Primary string
	// Declared is the number of replicas that the client has declared, and Online the number that are online.
	Declared, Online int
	// Loading lists the replicas that are receiving or loading a snapshot, and Silent those that have not been heard from for
	// some seconds. Neither kind confirms locks, even if it is online. Working is the number of the other online replicas.
	Loading, Silent []string
	Working         int
	// Duplicates is the number of responsive replicas that Online leaves out, because another replica has the same address.
	Duplicates int
	// Evicting lists the replicas whose maxmemory-policy allows evictions, and Unpromotable those with replica-priority 0.
	Evicting, Unpromotable []string
	// MinReplicasToWrite is the primary's min-replicas-to-write, or 0 if that is unknown.
	MinReplicasToWrite int
	// HiddenSentinels is true if the client finds the primary through Sentinels that cannot be examined, because the
	// application's Sentinel client or Dialer connects to them.
	HiddenSentinels bool
	// Chained lists the replicas that have replicas of their own, and Unreachable those that could not be asked.
	Chained, Unreachable []string
	// MissingInfo lists the fields that the group needs and INFO does not report.
	MissingInfo []string
	// Unused is true if no client has connected to this primary with declared replicas yet.
	Unused bool
	// FailureTimeout is how long a primary must be unreachable before Sentinel or Cluster replaces it, or 0 if unknown. For
	// Sentinel, only [Engine.Examine] sets it.
	FailureTimeout time.Duration
	// Unprotected is true if the client looks up the primary through Sentinels or a Cluster, and does not log in to all of
	// these servers as a named user. Another installation at a reused address would then accept the client too, at least if it has
	// no password.
	Unprotected bool

	// Tag is the hash tag on a Cluster, and Slot is the tag's slot. Without a Tag, the remaining fields are zero.
	Tag  string
	Slot int
	// Migrating is true while the slot is being moved to another shard.
	Migrating bool
	// FullCoverage and ReplicaMigration are true if cluster-require-full-coverage and cluster-allow-replica-migration are
	// known to be yes.
	FullCoverage, ReplicaMigration bool
}

// A SentinelExamination is what one Sentinel of a URL reports about the group.
type SentinelExamination struct {
	Addr string
	// Err is why the Sentinel has named no primary. The remaining fields are then zero.
	Err error
	// Primary is the address that the Sentinel names.
	Primary string
	// FailureTimeout is the Sentinel's down-after-milliseconds, or 0 if it is unknown.
	FailureTimeout time.Duration
	// QuorumKnown is true if the Sentinel has answered SENTINEL CKQUORUM. NoQuorum is true if it reaches too few other
	// Sentinels for a failover.
	QuorumKnown, NoQuorum bool
}

// A NodeExamination is the result of [Engine.Examine] for one node.
type NodeExamination struct {
	Node string
	// Replicated is true if the node is a replicated group, even if it has not replied.
	Replicated bool
	// Told is true if the node is an [Examiner] and has filled in Examination. If an Examiner failed, Err says why.
	Told bool
	Examination
	Err error
	// Sentinels has an entry for each Sentinel of the node's URL, even if the primary has not replied.
	Sentinels []SentinelExamination
	// Tried is the reply to a trial Acquire with a TokenHint, on a private key that is renewed and released at once. If that
	// trial failed, Plain is the reply to a second trial without a TokenHint.
	Tried, Plain Answer
	// Survey holds further facts for redlock doctor. Its contents are not part of the API.
	Survey survey.Report
}

// Examine reads each node's configuration, and acquires key with ttl, renews and releases it on each node. It waits for all
// nodes: at most timeout per request, plus the time to dial. A trial leaves behind only a fencing counter, which expires. The
// error is ctx's error or [ErrClosed].
func (e *Engine) Examine(ctx context.Context, key string, ttl, timeout time.Duration) ([]NodeExamination, error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	found := make([]NodeExamination, len(e.peers))
	err := e.callWithin(ctx, func() {
		var all errgroup.Group // has no context, so a node that fails does not cancel the others
		for i, p := range e.peers {
			all.Go(func() error {
				found[i] = p.examine(ctx, key, ttl, timeout)
				p.examineSentinels(ctx, timeout, &found[i])
				p.survey(ctx, key, timeout, &found[i])
				return nil
			})
		}
		_ = all.Wait() // each node's error is in found
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// examinerSteps is how many request timeouts an Examiner gets. It may ask other servers of a group, or listen for Sentinels.
const examinerSteps = 3

func (p *peer) examine(ctx context.Context, key string, ttl, timeout time.Duration) NodeExamination {
	x := NodeExamination{Node: p.node.Name(), Replicated: p.replicated}
	if d, ok := p.node.(dialer); ok {
		var both errgroup.Group // one connection for the configuration, and one for the trial
		for range 2 {
			both.Go(func() error { return d.Dial(ctx) })
		}
		if x.Err = both.Wait(); x.Err != nil {
			x.Tried, x.Plain = Answer{Err: x.Err}, Answer{Err: x.Err}
			return x
		}
	}
	if examiner, ok := p.node.(Examiner); ok {
		ctx, cancel := context.WithTimeout(ctx, examinerSteps*timeout)
		defer cancel()
		x.Examination, x.Err = examiner.Examine(ctx)
		x.Told = x.Err == nil
	}
	t := p.try(key, 1, ttl, timeout)
	if x.Tried = t.acquired; !x.Tried.Answered() {
		t = p.try(key, 0, ttl, timeout)
		x.Plain = t.acquired
	}
	if t.acquired.Answered() {
		x.Survey.RenewErr, x.Survey.ReleaseErr = t.renewErr, t.releaseErr
	}
	return x
}

// survey completes x.Survey, if the node is a surveyor.
func (p *peer) survey(ctx context.Context, key string, timeout time.Duration, x *NodeExamination) {
	node, ok := p.node.(surveyor)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, examinerSteps*timeout)
	defer cancel()
	r := node.Survey(ctx, survey.Request{Key: key, Guarded: p.engine.guard != nil}, x)
	r.RenewErr, r.ReleaseErr = x.Survey.RenewErr, x.Survey.ReleaseErr
	x.Survey = r
}

// examineSentinels adds to x what the node's Sentinels report, if it has any.
func (p *peer) examineSentinels(ctx context.Context, timeout time.Duration, x *NodeExamination) {
	examiner, ok := p.node.(sentinelExaminer)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	x.Sentinels = examiner.ExamineSentinels(ctx)
	if g := x.Group; g != nil {
		for _, s := range x.Sentinels {
			g.FailureTimeout = max(g.FailureTimeout, s.FailureTimeout)
		}
	}
}

// TryLocks acquires, renews and releases [ProbeKey] in one batch on each node that selected accepts, and waits for at most timeout.
// It thus finds the servers that reply but refuse writes, such as a replica or a server whose memory is full. The restart guard
// does not apply to the trial. failures has the error of each node, or nil.
// Once the trial has succeeded on a quorum, the other nodes get only a few more round-trip times to
// reply. err is ctx's error or [ErrClosed].
func (e *Engine) TryLocks(ctx context.Context, timeout time.Duration, selected func(node int) bool) (failures []error, err error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer e.calls.Done()
	passed := 0
	count := func(i int, ans Answer) bool {
		if selected(i) && ans.Answered() {
			passed++
		}
		return false
	}
	answers, err := e.gather(ctx, func(deliver func(int, Answer)) {
		for i, p := range e.peers {
			if selected(i) {
				e.spawn(func() { deliver(i, p.tryProbeKey(ctx, timeout)) })
			} else {
				deliver(i, Answer{Verdict: Free})
			}
		}
	}, count, func() liveness.Patience {
		if passed >= e.need {
			return liveness.ReplyNotNeeded
		}
		return liveness.UntilTimedOut
	})
	if err != nil {
		return nil, err
	}
	failures = make([]error, len(answers))
	for i, ans := range answers {
		if !ans.Answered() {
			failures[i] = nodeError(e.peers[i].node.Name(), ans.Err)
		}
	}
	return failures, nil
}

// tryProbeKey returns the answer that stands for a whole trial on ProbeKey. Its error says whether the node renews locks nevertheless.
func (p *peer) tryProbeKey(ctx context.Context, timeout time.Duration) Answer {
	began := p.engine.clock.Now()
	t := p.try(ProbeKey, 0, time.Millisecond, timeout)
	err := cmp.Or(t.acquired.Err, t.renewErr, t.releaseErr)
	ask := func(request survey.Request) (r survey.Report) {
		if node, can := p.node.(surveyor); can {
			ctx, cancel := context.WithTimeout(ctx, timeout-p.engine.clock.Now().Sub(began))
			defer cancel()
			defer context.AfterFunc(p.base, cancel)()
			r = node.Survey(ctx, request, nil)
		}
		return r
	}
	if err == nil && survey.ChecksTokens(ctx) { // a trial with a token would need access to the counter of ProbeKey
		err = ask(survey.Request{OnlyTokens: true}).TokenErr
	}
	if err == nil {
		return t.acquired
	}
	renews := t.renewErr == nil
	if renews && !t.acquired.Answered() { // the renewal has found no key to write to
		renews = ask(survey.Request{OnlyRenewal: true}).RenewErr == nil
	}
	failure := *nodeError(p.node.Name(), err)
	failure.Err = &survey.TrialError{Err: failure.Err, Renews: renews}
	return Answer{Err: &failure}
}

// A trial holds the results of acquiring, renewing and releasing a lock on one node.
type trial struct {
	acquired             Answer
	renewErr, releaseErr error
}

const (
	// trialValue is the same in all trials, so that a key that one trial could not release does not make the next one skip its writes.
	trialValue = "examination"
	// trialRenewal is how much a trial adds to the TTL. A renewal that adds nothing writes nothing.
	trialRenewal = 100 * time.Millisecond
)

// try acquires, renews and releases key on this node in one batch.
func (p *peer) try(key string, hint uint64, ttl, timeout time.Duration) trial {
	now := p.engine.clock.Now()
	answers := p.sendBatch([]Op{
		{Kind: Acquire, Key: key, Value: trialValue, TTL: ttl, TokenHint: hint, MaxTTL: ttl, NotAfter: now.Add(timeout)},
		{Kind: Extend, Key: key, Value: trialValue, TTL: ttl + trialRenewal},
		{Kind: Release, Key: key, Value: trialValue},
	}, timeout)
	p.updateClock(&answers[0], now)
	return trial{answers[0], answers[1].Err, answers[2].Err}
}

// OtherDatabases lists the databases of a node's server that have keys but are not the node's own database. A lock in one
// database does not exclude a lock with the same name in another. Keys in another database may therefore mean that the
// node's URL lacks the database number that existing clients lock in.
type OtherDatabases struct {
	// Own is the number of the node's database.
	Own int
	// Used has the other databases that have keys, in ascending order.
	Used []Database
}

// A Database is one of the numbered databases of a server.
type Database struct {
	Number int
	// URL is the node's URL with this database number, without credentials.
	URL string
}

// Warning returns the three parts of a warning about the other databases: what was found, the risk, and the fix. All three
// are empty if no other database has keys.
func (o OtherDatabases) Warning() (found, risk, fix string) {
	if len(o.Used) == 0 {
		return "", "", ""
	}
	var numbers, urls []string
	for _, d := range o.Used {
		numbers, urls = append(numbers, strconv.Itoa(d.Number)), append(urls, d.URL)
	}
	return advice.OtherDatabases(o.Own, numbers, urls)
}
