package memnode_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

func TestWithAudit_ReportsOnlyActualChanges(t *testing.T) {
	var log []string
	node := memnode.New("mem-1", clock.Process(), memnode.WithAudit(func(c memnode.Change) {
		log = append(log, fmt.Sprintf("%v %s: %q became %q for %v", c.Op.Kind, c.Op.Key, c.Before, c.After, c.Kept.Round(time.Second)))
	}))
	defer node.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	ops := []quorum.Op{
		op(quorum.Inspect), op(quorum.Extend), op(quorum.Acquire), op(quorum.Release),
		{Kind: quorum.Acquire, Key: "k", Value: "mine", TTL: time.Hour},
		{Kind: quorum.Extend, Key: "k", Value: "mine", TTL: time.Minute}, // a shorter TTL changes nothing
		{Kind: quorum.Extend, Key: "k", Value: "theirs", TTL: 2 * time.Hour},
		{Kind: quorum.HandOver, Key: "k", Value: "mine", Next: "next", TTL: 2 * time.Hour},
		{Kind: quorum.HandOver, Key: "k", Value: "mine", Next: "next", TTL: time.Hour}, // a repeated hand-over changes nothing
		{Kind: quorum.Release, Key: "k", Value: "next"},
	}
	ops[3].TTL = time.Second
	node.Ask(ctx, ops)
	node.Put("other", "planted", time.Minute)
	node.Wipe()

	want := []string{
		`acquire k: "" became "mine" for 30s`,
		`release k: "mine" became "mine" for 1s`,
		`acquire k: "mine" became "mine" for 1h0m0s`,
		`handover k: "mine" became "next" for 2h0m0s`,
		`release k: "next" became "" for 0s`,
		`unknown other: "" became "planted" for 1m0s`,
		`unknown other: "planted" became "" for 0s`,
	}
	if !slices.Equal(log, want) {
		t.Errorf("changes:\n%q\nwant:\n%q", log, want)
	}
}

func TestKeys_ListsUnexpiredKeysSortedEvenWhileNodeIsCutOff(t *testing.T) {
	onBench(t, func(b *bench) {
		b.Put("b", "2", 0)
		b.Put("a", "1", time.Minute)
		b.Put("c", "3", time.Second)
		b.Cut()
		b.wait(time.Second)
		want := []memnode.Held{
			{Key: "a", Value: "1", Remaining: 59 * time.Second},
			{Key: "b", Value: "2", Remaining: quorum.NoExpiry},
		}
		if got := b.Keys(); !slices.Equal(got, want) {
			b.Errorf("keys = %v, want %v", got, want)
		}
	})
}

// Expired keys that are never accessed again must be swept, so that memory does not grow with the number of past leases.
func TestStore_SweepsExpiredKeys(t *testing.T) {
	onBench(t, func(b *bench) {
		for i := range 10_000 {
			o := quorum.Op{Kind: quorum.Acquire, Key: fmt.Sprint(i), Value: "v", TTL: time.Millisecond}
			b.want(quorum.Mine, o)
			if i%100 == 0 {
				b.wait(time.Millisecond)
			}
		}
		if got := b.Stored(); got > 500 {
			b.Errorf("%d entries are stored, of which at most 100 are alive", got)
		}
	})
}

func TestCluster_NamesNodesInSequence(t *testing.T) {
	var names []string
	for _, node := range memnode.Cluster(3, clock.Process()) {
		names = append(names, node.Name())
		t.Cleanup(func() { node.Close() })
	}
	if want := []string{"mem-1", "mem-2", "mem-3"}; !slices.Equal(names, want) {
		t.Errorf("names = %q, want %q", names, want)
	}
}
