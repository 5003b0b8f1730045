package exceptions

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// A Rule is a property that every run must have.
type Rule string

// The rules. A promise is what an owner has been told: that it holds a lock, or a certain permit, until a deadline.
const (
	// KeepsExpiry means that no takeover lowers the expiry of a key.
	KeepsExpiry Rule = "keeps-expiry"
	// TruePromise means that a majority has stored each promise, and that no majority could grant its lock to another owner
	// before its deadline.
	TruePromise Rule = "true-promise"
	// SafeOpening means that no node opens while a key that it has lost would still exist, and that no new list of nodes
	// opens while a promise of the old list is running.
	SafeOpening Rule = "safe-opening"
	// ReadOnly means that a read-only command changes nothing that a lock client decides by.
	ReadOnly Rule = "read-only"
	// KeepsHold means that no lock is granted again within a hold, unless it is a WithRenewedHold, and its holder has
	// been told that it has lost the lock.
	KeepsHold Rule = "keeps-hold"
	// EndsOldList means that a reconfiguration succeeds only if each removed node that it can reach refuses clients.
	EndsOldList Rule = "ends-old-list"
	// OrderedTokens means that a new fencing token is greater than all that were issued for the lock before the request.
	OrderedTokens Rule = "ordered-tokens"
	// Exclusion means that no lock has more holders than permits. The other rules should imply it.
	Exclusion Rule = "exclusion"
)

// A judge checks the rules. It learns of all events as they happen, and never calls a server or a client: the servers call
// it while they hold their own mutexes.
type judge struct {
	began time.Time

	mu     sync.Mutex
	report Report
	nodes  []*nodeView
	// list has the nodes that clients use.
	list     []int
	promises map[string]*promise // by owner
	tokens   map[string][]issuedToken
	holds    map[string]*hold // the latest, by lock
	// trusted is true if the clients trust persistence, and the servers have append-only files.
	trusted bool
}

func newJudge(nodes int) *judge {
	j := &judge{
		began: time.Now(), report: Report{Counts: make(map[string]int)},
		promises: make(map[string]*promise), tokens: make(map[string][]issuedToken), holds: make(map[string]*hold),
	}
	for range nodes {
		j.nodes = append(j.nodes, newNodeView())
	}
	return j
}

// note adds a line to the timeline.
func (j *judge) note(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log(format, args...)
}

// count counts an event that shows what the run has covered.
func (j *judge) count(event string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.report.Counts[event]++
}

// log is note for a caller that holds mu.
func (j *judge) log(format string, args ...any) {
	j.report.timeline = append(j.report.timeline, line{time.Since(j.began), format, args})
}

// violate records a violation. The caller holds mu.
func (j *judge) violate(rule Rule, format string, args ...any) {
	v := Violation{Rule: rule, At: time.Since(j.began), What: fmt.Sprintf(format, args...)}
	j.report.Violations = append(j.report.Violations, v)
	j.log("VIOLATION of %s: %s", rule, v.What)
}

// at formats a time like the timeline.
func (j *judge) at(t time.Time) time.Duration { return t.Sub(j.began).Round(time.Millisecond) }

// hasMajority reports whether a majority of the nodes in use meets the condition. The caller holds mu.
func (j *judge) hasMajority(meets func(*nodeView) bool) bool {
	n := 0
	for _, i := range j.list {
		if meets(j.nodes[i]) {
			n++
		}
	}
	return n > len(j.list)/2
}

// inQuarantine reports whether too few nodes are open to grant a lock.
func (j *judge) inQuarantine() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.hasMajority(func(n *nodeView) bool { return n.open })
}

// crashes returns how often servers have crashed so far.
func (j *judge) crashes() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.report.Counts["crashes"]
}

// An issuedToken is a fencing token, and the time at which its owner got it.
type issuedToken struct {
	token uint64
	at    time.Time
}

// issued checks a new token for a key, which was requested at the time sent.
func (j *judge) issued(key string, token uint64, sent time.Time, by string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.report.Counts["tokens"]++
	earlier := j.tokens[key]
	if i := slices.IndexFunc(earlier, func(t issuedToken) bool { return t.at.Before(sent) && t.token >= token }); i >= 0 {
		j.violate(OrderedTokens, "%s has issued token %d for %s, but %d was issued at %v", by, token, key, earlier[i].token, j.at(earlier[i].at))
	}
	j.tokens[key] = append(earlier, issuedToken{token, time.Now()})
}
