// Package upstream finds the server to which a node connects: a fixed address, or the primary that Sentinels or the servers of a
// Cluster name. It asks those servers, checks that a connection leads to the node's own installation, and follows a failover.
// Package lookup has the rules by which their replies are weighed.
package upstream

import (
	"context"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/grouprules"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// refreshInterval is the mean time between two lookups while the primary works.
const refreshInterval = 5 * time.Second

// A Source provides one node with its server. Creating it does no I/O. It is safe for concurrent use.
type Source struct {
	// Dialer dials the server.
	Dialer *dial.Dialer
	// finder is nil unless the Source looks up the primary. It asks the servers through informants.
	finder     *lookup.Finder
	informants *informants
	onCluster  bool
}

// Fixed returns the Source of the server at the address in opts.
func Fixed(opts *redis.Options) *Source { return &Source{Dialer: dial.New(opts)} }

// lookingUp returns a Source that connects with opts to the primary that the informants name.
func lookingUp(config lookup.Config, i *informants, opts *redis.Options) *Source {
	config.ChecksPrimary = true
	s := &Source{Dialer: dial.New(opts), finder: lookup.New(config), informants: i}
	s.Dialer.FindWith(s.finder)
	return s
}

// Close ends the lookups in progress, and waits for them. It does not stop the Dialer.
func (s *Source) Close() {
	if s.finder != nil {
		s.finder.Close()
		s.informants.close()
	}
}

// Identify returns an error unless cn, an authenticated connection to target, leads to the node's own installation. Locks that
// another installation grants would exclude nobody. Identify writes nothing.
func (s *Source) Identify(ctx context.Context, cn *redis.Conn, target *lookup.Candidate) error {
	switch {
	case s.finder == nil:
		return nil
	case s.onCluster:
		return checkMembership(ctx, cn, s.finder)
	case target.RunID == "":
		return nil // a primary that the Sentinels have named has to be taken on their word
	}
	runID, err := conn.ReadRunID(ctx, cn) // no Sentinel has replied, so only the previous primary's process will do
	if err == nil && runID != target.RunID {
		return lookup.ErrForeign
	}
	return err
}

// checkMembership returns an error unless the server on cn belongs to the Cluster that f knows.
func checkMembership(ctx context.Context, cn *redis.Conn, f *lookup.Finder) error {
	slots, err := readSlots(ctx, cn)
	switch {
	case err != nil && !strings.Contains(err.Error(), "cluster support disabled"):
		return err
	case err != nil || !f.Belongs(lookup.NodeIDs(slots)):
		return lookup.ErrForeign
	}
	return nil
}

// Accept calls checkTerm, which runs term.lua on cn, and returns an error unless the server at target will do as the primary. A
// server that lacks replicas is accepted only if it is the best candidate and no other is left. The node then reports the missing
// replicas, and notices their return.
func (s *Source) Accept(ctx context.Context, cn *redis.Conn, target *lookup.Candidate, checkTerm func() (grouprules.Check, error)) error {
	var runID string
	if s.finder != nil && !s.onCluster { // Identify recognizes a Cluster's servers without their run_id
		var err error
		if runID, err = conn.ReadRunID(ctx, cn); err != nil && !explain.FromServer(err) {
			return err // term.lua meets any error reply too, and explains it
		}
	}
	check, err := checkTerm()
	switch {
	case err != nil || s.finder == nil:
		return err
	case !check.LacksReplicas():
		s.finder.Succeeded(target, runID)
		return nil
	}
	s.finder.Failed(target)
	if target.Preferred && !s.finder.HasAlternative() {
		return nil
	}
	return check.TooFewOnline()
}

// Failed records that the server at target is slow, has failed a handshake, or is no working primary. reply is its error reply,
// or "". target is nil if no lookup has led to the server. Failed reports whether another server should be tried at once.
func (s *Source) Failed(target *lookup.Candidate, reply string) (tryAnother bool) {
	if s.finder == nil || target == nil {
		return false
	}
	s.finder.Failed(target)
	s.finder.Redirect(target, reply)
	return s.finder.HasAlternative()
}

// CountSentinels returns how many Sentinels the URL lists, and how many of them fail. Both are 0 without Sentinels.
func (s *Source) CountSentinels() (listed, failing int) {
	if s.finder == nil || s.onCluster {
		return 0, 0
	}
	return s.finder.CountListed()
}

// A Follower is the node that uses a Source.
type Follower interface {
	// Primary returns the target of the node's latest connection, or nil.
	Primary() *lookup.Candidate
	// MoveFrom replaces the connection to current, if another primary works.
	MoveFrom(current *lookup.Candidate)
	// Start runs f in a goroutine, and reports false instead if the node is closed.
	Start(f func(context.Context)) bool
}

// Follow repeats the lookup until ctx is done. That keeps the learned addresses current for the next failure, and it takes the
// node away from a primary that still works although it has been replaced. Without a lookup, Follow returns at once.
func (s *Source) Follow(ctx context.Context, node Follower) {
	var before *lookup.Candidate
	for s.finder != nil && clock.Sleep(ctx, refreshInterval*4/5+rand.N(refreshInterval*2/5)) == nil {
		named, join := s.finder.Refresh(ctx)
		if current := node.Primary(); current != nil && s.shouldMove(current, before, named) {
			node.MoveFrom(current)
		}
		before = named
		if !node.Start(func(context.Context) { join() }) { // a server that hangs must not delay the next lookup
			join()
		}
	}
}

// shouldMove reports whether to leave a working primary, after two lookups in a row have preferred before and named. Both may
// be nil. A failed lookup or a minority never costs a working primary.
func (s *Source) shouldMove(current, before, named *lookup.Candidate) bool {
	switch {
	case named == nil || !named.HasMajority():
		return false
	case !named.SameInstallation(current):
		return true // new clients use the other installation already
	}
	twice := before != nil && before.HasMajority() && before.Addr == named.Addr
	return twice && named.Addr != current.Addr && !s.finder.HasFailed(named)
}
