package exceptions

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
)

// metaKey is the hash with a server's guard state. The judge knows the fields open, tmax and cfg.
const metaKey = "redlock:meta"

// An ownedKey is a lock's key with the owner in its value.
type ownedKey struct{ key, owner string }

// ownerOf returns the owner in a lock's value, which is a random text, a dot, and a label. The gateway's labels have a prefix.
func ownerOf(value string) string {
	_, label, _ := strings.Cut(value, ".")
	return strings.TrimPrefix(label, "gw:")
}

func expiryOf(s fakeredis.State) time.Time { return time.Unix(0, int64(s.Expires)) }

// A nodeView is what the judge knows of a server.
type nodeView struct {
	keys map[string]fakeredis.State
	meta map[string]string
	// open is true while the server runs, and its current process grants locks.
	open bool
	// longest has the latest expiry that each key has ever had, and lost that of the keys that were lost in a fault.
	longest, lost map[ownedKey]time.Time
	// script is the name of the script that has just run on metaKey, or "".
	script string
	// intact is true if the previous process was open when it stopped, nothing was lost, and no lock client has connected since.
	intact bool
}

func newNodeView() *nodeView {
	return &nodeView{
		keys: make(map[string]fakeredis.State), longest: make(map[ownedKey]time.Time), lost: make(map[ownedKey]time.Time),
	}
}

// keeps reports whether the server has the owner's key, and keeps it until the given time.
func (n *nodeView) keeps(k ownedKey, until time.Time) bool {
	s := n.keys[k.key]
	return s.Exists && ownerOf(s.Value) == k.owner && !expiryOf(s).Before(until)
}

// changed checks the effect of a command or a fault on one key.
func (j *judge) changed(node int, e fakeredis.Execution) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := j.nodes[node]
	if e.Key == metaKey && e.Client >= 0 {
		n.script = e.Op
	}
	if !e.Changed() || !strings.HasPrefix(e.Key, lockName) {
		return
	}
	n.keys[e.Key] = e.After
	before, after := ownedKey{e.Key, ownerOf(e.Before.Value)}, ownedKey{e.Key, ownerOf(e.After.Value)}
	if e.After.Exists {
		j.log("  node %d: %s of %s sets %s to %.4s.%s until %v", node, e.Op, clientName(e.Client), e.Key, e.After.Value, after.owner, j.at(expiryOf(e.After)))
		n.longest[after] = later(n.longest[after], expiryOf(e.After))
	} else {
		j.log("  node %d: %s of %s deletes %s", node, e.Op, clientName(e.Client), e.Key)
	}
	switch {
	case e.Client < 0 && !e.After.Exists:
		n.lost[before] = later(n.lost[before], expiryOf(e.Before))
	case e.Client < 0 && n.keeps(after, n.lost[after]):
		delete(n.lost, after) // the snapshot has the key
	case e.Client == observerClient:
		j.violate(ReadOnly, "a read-only command has changed %s on node %d", e.Key, node)
	case e.Before.Exists && e.After.Exists && e.Before.Value != e.After.Value:
		j.report.Counts["takeovers"]++
		if by := e.Before.Expires - e.After.Expires; by > 0 {
			j.violate(KeepsExpiry, "a takeover by %s has lowered the expiry of %s on node %d by %v", clientName(e.Client), e.Key, node, by)
		}
	}
}

// executed checks a server's guard state after a command.
func (j *judge) executed(node, client int, p fakeredis.Process) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := j.nodes[node]
	before, wasOpen, script := n.meta, n.open, n.script
	n.meta, n.script = p.Hash(metaKey), ""
	n.open = !p.Down && n.meta["open"] == p.Run
	if p.Down {
		n.intact = wasOpen
	}
	if client == observerClient {
		j.checkObserver(node, before, wasOpen)
	}
	if script == "guard" && client < observerClient {
		if j.trusted && n.intact && !n.open {
			j.violate(ReadOnly, "node %d has restarted with all its data, but a tool has put it in quarantine", node)
		}
		n.intact = false
	}
	rule := TruePromise
	if n.open && !wasOpen {
		rule = SafeOpening
		j.checkOpening(node, clientName(client)+" with "+script+".lua")
	}
	j.checkPromises(rule)
}

// checkObserver compares a server's guard state with that before a read-only command. The caller holds mu.
func (j *judge) checkObserver(node int, before map[string]string, wasOpen bool) {
	n := j.nodes[node]
	if n.open != wasOpen {
		j.violate(ReadOnly, "a read-only command has changed whether node %d is open to %t", node, n.open)
	}
	for _, field := range []string{"tmax", "cfg"} {
		if before[field] != n.meta[field] {
			j.violate(ReadOnly, "a read-only command has changed %s on node %d from %q to %q", field, node, before[field], n.meta[field])
		}
	}
}

// checkOpening checks a server that has just been opened. The caller holds mu.
func (j *judge) checkOpening(node int, by string) {
	n := j.nodes[node]
	j.log("  node %d is opened by %s", node, by)
	j.report.Counts["openings"]++
	if len(n.lost) > 0 {
		j.report.Counts["openings after a loss"]++
	}
	if expiries := slices.SortedFunc(maps.Values(n.lost), time.Time.Compare); len(expiries) > 0 {
		if last := expiries[len(expiries)-1]; time.Now().Before(last) {
			j.violate(SafeOpening, "%s has opened node %d, which has lost a key that lasts until %v", by, node, j.at(last))
		}
	}
	clear(n.lost)
	n.intact = false
}

// stopping records that a server is about to crash or to be flushed.
func (j *judge) stopping(node int, keepsData bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := j.nodes[node]
	n.intact, n.open = n.open && keepsData, false
}

// loaded records the guard state with which a server continues after a fault.
func (j *judge) loaded(node int, p fakeredis.Process) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.nodes[node].meta = p.Hash(metaKey)
}

// reconfigured checks a reconfiguration that has reported success. reachable has the removed nodes that it could reach.
func (j *judge) reconfigured(list, reachable []int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.report.Counts["reconfigurations"]++
	for _, node := range reachable {
		if n := j.nodes[node]; n.open || n.meta["cfg"] != "0" {
			j.violate(EndsOldList, "reconfigure has succeeded, but the removed node %d accepts clients (open: %t)", node, n.open)
		}
	}
	j.list = list
	j.checkPromises(SafeOpening)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
