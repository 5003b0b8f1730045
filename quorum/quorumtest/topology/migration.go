package topology

import (
	"context"
	"fmt"
	"math"
)

// A Migration is the move of one slot between two primaries of a Cluster, in the steps that redis-cli takes.
type Migration struct {
	slot     int
	from, to Admin
}

// Migrate moves the slot of a hash tag, with all its keys, from one primary to another.
func (c *Cluster) Migrate(ctx context.Context, tag string, from, to *Server) error {
	return from.Admin().Migrate(ctx, tag, bypassFront(to))
}

// BeginMigration marks the slot of a hash tag as migrating, and moves no key yet. It can also resume a migration
// whose source has failed over.
func (c *Cluster) BeginMigration(ctx context.Context, tag string, from, to *Server) (*Migration, error) {
	return from.Admin().BeginMigration(ctx, tag, bypassFront(to))
}

// bypassFront returns an Admin for the target of a migration, so that no network fault affects the keys on their way.
func bypassFront(s *Server) Admin { return Admin{Client: s.Client, PeerAddr: s.Addr()} }

// Migrate is like [Cluster.Migrate], with this server as the source. It also completes a migration that has begun.
func (a Admin) Migrate(ctx context.Context, tag string, to Admin) error {
	m, err := a.BeginMigration(ctx, tag, to)
	if err != nil {
		return err
	}
	return m.Finish(ctx)
}

// BeginMigration is like [Cluster.BeginMigration], with this server as the source.
func (a Admin) BeginMigration(ctx context.Context, tag string, to Admin) (*Migration, error) {
	m := &Migration{slot: Slot(tag), from: a, to: to}
	// A target that was already importing the slot has ignored a failover of the source, and knows no owner.
	err := await(ctx, "the target to know the source as a primary", func(ctx context.Context) error {
		return to.doWithID(ctx, a, "CLUSTER", "SETSLOT", m.slot, "NODE")
	})
	if err != nil {
		return nil, err
	}
	if err := to.doWithID(ctx, a, "CLUSTER", "SETSLOT", m.slot, "IMPORTING"); err != nil {
		return nil, err
	}
	if err := a.doWithID(ctx, to, "CLUSTER", "SETSLOT", m.slot, "MIGRATING"); err != nil {
		return nil, err
	}
	return m, nil
}

// MoveKeys moves the keys of the slot for which pick returns true, one at a time, and returns their number.
func (m *Migration) MoveKeys(ctx context.Context, pick func(key string) bool) (moved int, err error) {
	keys, err := m.from.Client.ClusterGetKeysInSlot(ctx, m.slot, math.MaxInt16).Result()
	if err != nil {
		return 0, fmt.Errorf("topology: listing the keys of slot %d on %s: %w", m.slot, m.from.addr(), err)
	}
	for _, key := range keys {
		if !pick(key) {
			continue
		}
		args := []any{"MIGRATE", hostOf(m.to.PeerAddr), portOf(m.to.PeerAddr), key, 0, waitLimit.Milliseconds(), "REPLACE"}
		if password := m.to.Client.Options().Password; password != "" {
			args = append(args, "AUTH", password)
		}
		if err := m.from.Do(ctx, args...); err != nil {
			return moved, err
		}
		moved++
	}
	return moved, nil
}

// Finish moves the remaining keys and assigns the slot to the target. The other servers learn of it by gossip.
func (m *Migration) Finish(ctx context.Context) error {
	for moved := 1; moved > 0; {
		var err error
		if moved, err = m.MoveKeys(ctx, func(string) bool { return true }); err != nil {
			return err
		}
	}
	for _, s := range []Admin{m.to, m.from} {
		if err := s.doWithID(ctx, m.to, "CLUSTER", "SETSLOT", m.slot, "NODE"); err != nil {
			return err
		}
	}
	return nil
}
