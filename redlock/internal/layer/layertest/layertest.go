// Package layertest supports the tests of the packages that are built on the lock. It has the table of a Locker's defaults, against
// which each package that acquires its own leases is tested (see layer.OwnLease), and it starts replicated deployments.
package layertest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A Row is one setting of a Locker.
type Row struct {
	// Name begins with the name of the option.
	Name    string
	Options []redlock.Option
	// Grace is the argument of WithGrace in Options.
	Grace time.Duration
}

// Rows has at least one row for each [redlock.LeaseOption], with a value that would disturb a package that inherited it.
var Rows = []Row{
	{Name: "WithTTL", Options: []redlock.Option{redlock.WithTTL(redlock.DefaultMaxTTL)}},
	{Name: "WithGrace", Options: []redlock.Option{redlock.WithGrace(5 * time.Second)}, Grace: 5 * time.Second},
	{Name: "WithGrace near MaxTTL", Options: []redlock.Option{redlock.WithGrace(27 * time.Second), shortTTL}, Grace: 27 * time.Second},
	{Name: "WithMinValidity", Options: []redlock.Option{redlock.WithMinValidity(9 * time.Second)}},
	{Name: "WithMaxHold", Options: []redlock.Option{redlock.WithMaxHold(2 * time.Second)}},
	{Name: "WithMinHold", Options: []redlock.Option{redlock.WithMinHold(time.Hour), redlock.WithMaxTTL(time.Hour)}},
	{Name: "WithRenewedHold", Options: []redlock.Option{redlock.WithRenewedHold(time.Hour)}},
	{Name: "WithHolder", Options: []redlock.Option{redlock.WithHolder("billing")}},
	{Name: "WithoutRenewal", Options: []redlock.Option{redlock.WithoutRenewal()}},
	{Name: "WithoutToken", Options: []redlock.Option{redlock.WithoutToken()}},
	{Name: "WithHomeFirst", Options: []redlock.Option{redlock.WithHomeFirst()}},
	{Name: "WithoutClockProbes", Options: []redlock.Option{redlock.WithoutClockProbes()}},
	{Name: "WithMaxTTL", Options: []redlock.Option{redlock.WithMaxTTL(3 * time.Second), shortTTL}},
}

var shortTTL = redlock.WithTTL(3 * time.Second)

// Each runs test for each row, in virtual time.
func Each(t *testing.T, test func(t *testing.T, row Row)) {
	t.Helper()
	for _, row := range Rows {
		t.Run(row.Name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, row) }) })
	}
}

// LongWork is longer than the TTL and the MaxHold of any row.
const LongWork = 40 * time.Second

// Work stands for the work under the only lease of locker. It returns the cause of ctx if the work is canceled. Otherwise it checks
// that the lease is still held, and that the nodes keep it for the row's grace.
func (r Row) Work(ctx context.Context, t *testing.T, locker *redlock.Locker) error {
	t.Helper()
	select {
	case <-time.After(LongWork):
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	leases := locker.Leases()
	if len(leases) != 1 {
		t.Errorf("after %v the Locker has %d leases, want 1", LongWork, len(leases))
		return nil
	}
	valid := leases[0].Remaining()
	if status, err := locker.Status(ctx, leases[0].Name()); err != nil || status.Remaining < valid+r.Grace {
		t.Errorf("the lease is valid for %v, and the nodes keep it for %v (%v), want %v more", valid, status.Remaining, err, r.Grace)
	}
	return nil
}
