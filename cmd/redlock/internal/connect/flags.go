package connect

import (
	"strings"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// GuardPolicies maps each value of --guard to its policy. The restart guard keeps a node that may have lost locks from
// voting; the time during which the node does not vote is its quarantine.
var GuardPolicies = map[string]redlock.GuardPolicy{
	"default": redlock.GuardDefault, "strict": redlock.GuardStrict,
	"trust-persistence": redlock.GuardTrustPersistence, "off": redlock.GuardOff,
}

// A GuardName is a key of [GuardPolicies].
type GuardName string

// UnmarshalText implements [encoding.TextUnmarshaler].
func (n *GuardName) UnmarshalText(text []byte) error {
	*n = GuardName(trimVariable(string(text)))
	return nil
}

// trimVariable removes the quotes, spaces and line endings that env files leave in the value of a variable.
func trimVariable(value string) string { return strings.Trim(value, " \t\r\n\"'") }

// A GuardFlag is the flag --guard.
type GuardFlag struct {
	Guard GuardName `env:"REDLOCK_GUARD" enum:"default,strict,trust-persistence,off" default:"default" placeholder:"POLICY" group:"Connection" help:"Restart guard, the same for all clients: default, strict (new nodes always wait), trust-persistence (needs appendfsync always), or off (unsafe if a node loses its data)."`
}

// GuardOption returns the Locker option that --guard selects.
func (f GuardFlag) GuardOption() redlock.Option {
	return redlock.WithGuard(GuardPolicies[string(f.Guard)])
}

// CheckPermits returns an error if n, the value of --permits, is out of range. n is nil if the flag is not set.
func CheckPermits(n *int) error {
	if n == nil {
		return nil
	}
	return cli.ErrorIf(*n < 1 || *n > redlock.MaxPermits, "--permits %d must be between 1 and %d", *n, redlock.MaxPermits)
}
