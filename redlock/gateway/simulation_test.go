package gateway_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/internal/sim/exceptions"
	"github.com/quorumlock/quorumlock/internal/sim/seeds"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// The other profiles of package exceptions run in package chaos. scripts/simulate selects these by their names.
func TestSimulation(t *testing.T) {
	seedCount := 20
	if testing.Short() {
		seedCount = 2
	}
	libraries := exceptions.Libraries(gateway.PlaceholderScript)
	for _, p := range []exceptions.Profile{libraries, libraries.WithoutTokens("tokenless-scripts")} {
		t.Run(p.Name, func(t *testing.T) { p.Test(t, seeds.Selected(t, seedCount)) })
	}
}
