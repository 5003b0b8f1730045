package quorum

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

// Config configures an [Engine].
type Config struct {
	_ struct{}

	// Clock is the clock on which the validity of claims is measured. It is required.
	Clock clock.Clock
	// Votes is how many nodes must hold a value for a claim on that value to be valid: at least a majority, at most all.
	// Zero means a majority. With more votes a claim stays exclusive even if some nodes forget it.
	Votes int
	// Drift is the allowance for clock drift, which is subtracted from the validity of every grant.
	Drift clock.Drift
	// Guard enables the restart guard, which keeps a node that may have forgotten grants from voting. If Guard is nil, such
	// nodes vote, and mutual exclusion holds only as long as no node loses data.
	Guard *GuardRules
	// Observer receives events about the nodes.
	Observer Observer
}

// An Observer holds callbacks for engine events. Any of them may be nil. Except for Tightened and Shortened, they are
// called asynchronously, in order, and one at a time. [Engine.Close] waits for running callbacks, so a callback must not
// call Close.
type Observer struct {
	// Healed is called when the engine has restored a key on a node that had lost it.
	Healed func(key, node string)
	// Down is called when a node has failed several requests in a row. err is the last failure.
	Down func(node string, err error)
	// Up is called when a node that was down replies again.
	Up func(node string)
	// Quarantined is called when a node is excluded from voting because it may have forgotten grants. left is the remaining
	// quarantine, or NoExpiry if only an operator can end it.
	Quarantined func(node string, left time.Duration)
	// Opened is called when this engine has ended a node's quarantine. byClock is true if too few other nodes knew the
	// largest fencing token, so that the node's counters restart from the current time.
	Opened func(node string, byClock bool)
	// SharedServer is called once if two nodes are different hash tags on the same server of a Cluster. Both votes count, but
	// they fail together.
	SharedServer func(node, other string)
	// GuardUnsupported is called when an acquire fails on a node with [ErrGuardUnsupported], provided that enough other nodes
	// remain for a quorum. It is not called again for that node unless the node has recovered in between.
	GuardUnsupported func(err *NodeError)
	// Stepped is called when a node's clock has advanced more than the drift allowance permits. ahead is the approximate
	// excess since the previous call; the node's keys expire that much earlier. For a clock that keeps running ahead,
	// Stepped is called once a minute, or sooner if the steps get much larger.
	Stepped func(node string, ahead time.Duration)
	// Tightened is called when a node's clock has run ahead, so that a key expires more than [MaxUnreportedLoss] earlier
	// than was known at the previous call for that node. Claims may then expire earlier than their owners expect, without a
	// call of their Watch func. urgent is true if the clock jumped. Tightened is called synchronously by a goroutine that
	// delivers replies, so it must not block.
	//
	// Deprecated: use Shortened.
	Tightened func(urgent bool)
	// Shortened is called whenever Tightened is, and must not block either. by is the most that any key on the node has
	// lost since the previous call for that node. So between two moments, node clocks move no claim's ValidUntil back by more
	// than the sum of these durations plus [MaxUnreportedLoss].
	Shortened func(by time.Duration)
}

// Terms are the parameters of one claim.
type Terms struct {
	// TTL is how long the claim is valid after each extension, before drift is subtracted.
	TTL time.Duration
	// Grace is how much longer than TTL the nodes keep the key. The extra time covers a stall of the holder between checking
	// the clock and acting. It must not be negative.
	Grace time.Duration
	// MinLifetime is the least time for which the claim's first request asks the nodes to keep the key. It does not add to the
	// claim's validity, and must not exceed MaxTTL. A later release may still delete the key.
	MinLifetime time.Duration
	// MinValidity is the least time for which a new claim must still be valid when it is returned to the caller.
	MinValidity time.Duration
	// Timeout bounds each request to a node, measured from when the request is sent. It is at most [MaxTimeout].
	// A node that waits for replicas may take twice as long (see [Sender]), and so may every call whose duration is stated
	// in node timeouts. A request to store a value is still refused after one Timeout.
	Timeout time.Duration
	// TokenHint, if not 0, requests a fencing token and suggests its value: for example, the time in microseconds since
	// 1970, raised above every token seen so far. MaxTTL is the longest key lifetime that any client requests; see [Op].
	TokenHint uint64
	MaxTTL    time.Duration
	// HomeFirst sends the acquire to the key's home (its preferred node) first, and to the other nodes only if the home
	// grants it. Concurrent callers then seldom split the votes, at the cost of one more round trip for the winner. If the
	// home refuses and Waiter is nil, the engine checks that a majority has the same holder, and otherwise tries all nodes.
	HomeFirst bool
	// Poll marks an attempt that has no reason to expect the key to be free. Such attempts have their own, lower
	// concurrency limit, so they are the first to be delayed when the nodes are slow.
	Poll bool
	// InTurn means that the caller already holds an admission slot from [Engine.AwaitTurn], so Acquire does not wait for
	// one.
	InTurn bool
	// StillHeld lets [Engine.Resume] and [Engine.TakeOver] count the vote of a node in quarantine, unless they need a new token.
	// The caller asserts that it holds this very key, and that the value has neither been released nor expired.
	StillHeld bool
	// Shared requests a reader's claim, which is valid together with other shared claims; see [Op.Shared]. It has no token,
	// and cannot be handed over, taken over or resumed. The ID of its Waiter must come from [ReaderID].
	Shared bool
	// Yield lets an acquire give up if the votes of a majority are split and the remaining nodes are slower than the others, instead of
	// blocking the competing clients until those nodes time out. The caller must retry; see [MissError.Undecided].
	Yield bool
	// Yielded is the error of the caller's previous attempt if that was undecided, and otherwise nil. If the same values refuse
	// this attempt, it waits for the remaining nodes while those values stay.
	Yielded *MissError
	// Leftovers are values that may remain on the key's home (its preferred node) although no client holds the lock: the
	// value of the caller's previous attempt, whose removal may still be in flight, and the value with which the home last
	// refused the caller. If the home refuses with one of these values, the acquire is still sent to the other nodes.
	Leftovers [2]string
	// Waiter identifies the caller if it will wait for the key after a refusal, and is nil otherwise. A node that refuses
	// adds the Waiter to the key's wait list; a node that grants or hands over removes it.
	Waiter *Waiter
	// List, if not nil, is the shared wait list of a group of interchangeable keys, such as the permits of a semaphore.
	// Waiter then waits on List, and the nodes do not add it to this key's own list.
	List *List
	// Reservation, if not nil, records the nodes that may reserve the key for Waiter, a writer.
	Reservation *Reservation
}

// Lifetime is how long a node is asked to keep the key: TTL + Grace.
func (t Terms) Lifetime() time.Duration { return t.TTL + t.Grace }

// sentinelName is the placeholder address that go-redis reports for every Sentinel client. Several such clients therefore
// have the same node name.
const sentinelName = "FailoverClient"

func validateNodes(nodes []Node) []error {
	var errs []error
	if len(nodes) == 0 {
		errs = append(errs, errors.New("no nodes"))
	}
	if len(nodes) > math.MaxUint16 {
		errs = append(errs, fmt.Errorf("%d nodes exceed the limit of %d", len(nodes), math.MaxUint16))
	}
	seen, sentinels := make(map[string]bool), false
	for i, node := range nodes {
		if node == nil {
			errs = append(errs, fmt.Errorf("node %d of %d is nil", i+1, len(nodes)))
		} else if name := node.Name(); !seen[name] {
			seen[name] = true
		} else if strings.HasPrefix(name, sentinelName) {
			sentinels = true
		} else {
			errs = append(errs, fmt.Errorf("node %s is listed twice: it would vote twice", name))
		}
	}
	if sentinels {
		errs = append(errs, errors.New("several nodes are Sentinel clients: declare each as a replicated group, "+
			"with redlock.NewWithClients or a redis+sentinel:// URL"))
	}
	return errs
}

func validate(nodes []Node, cfg Config) error {
	errs := validateNodes(nodes)
	if len(nodes) > 0 && !rules.IsQuorumSize(cfg.Votes, len(nodes)) {
		errs = append(errs, fmt.Errorf("%d votes: the quorum must be at least a majority (%d) and at most all %d nodes",
			cfg.Votes, Majority(len(nodes)), len(nodes)))
	}
	if cfg.Clock == nil {
		errs = append(errs, errors.New("no clock"))
	}
	if err := cfg.Drift.Validate(); err != nil {
		errs = append(errs, err)
	}
	if g := cfg.Guard; g != nil && (g.Guard == nil || g.Guard.MaxTTL < time.Millisecond || g.Guard.Size != len(nodes)) {
		errs = append(errs, fmt.Errorf("the guard needs a MaxTTL of at least 1ms, and a Size equal to the number of nodes, %d", len(nodes)))
	}
	return errors.Join(errs...)
}
