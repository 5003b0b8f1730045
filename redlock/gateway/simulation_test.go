package gateway_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/internal/sim/exceptions"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// The other profiles of package exceptions run in package chaos. scripts/simulate selects this one by its name.
func TestSimulation(t *testing.T) {
	seedCount := 20
	if testing.Short() {
		seedCount = 2
	}
	p := exceptions.Libraries(gateway.PlaceholderScript)
	t.Run(p.Name, func(t *testing.T) { p.Test(t, seeds.Selected(t, seedCount)) })
}
