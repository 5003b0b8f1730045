package connect

import (
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/redlock"
)

// maxTTLVariable is the environment variable that replaces the default of --max-ttl.
const maxTTLVariable = "REDLOCK_MAX_TTL"

// longestMaxTTL is the longest value that [redlock.WithMaxTTL] accepts.
const longestMaxTTL = 365 * 24 * time.Hour

// A MaxTTLFlag is the flag --max-ttl. Its tag marks it for [ResolveMaxTTL].
type MaxTTLFlag struct {
	MaxTTL time.Duration `name:"max-ttl" default:"30s" shared-max-ttl:"" help:"The longest TTL of any lock, the same for all clients. A quarantine lasts about this long. REDLOCK_MAX_TTL replaces the default."`
}

// CheckRange returns an error if --max-ttl is under a millisecond. It is not named Validate, because kong would then call it
// for every command that embeds the flag. Commands that create a Locker should report the Locker's own error for this value.
func (f MaxTTLFlag) CheckRange() error {
	return cli.ErrorIf(f.MaxTTL < time.Millisecond, "--max-ttl %v must be at least 1ms", f.MaxTTL)
}

// IsMaxTTLGiven reports whether the user has set a [MaxTTLFlag], on the command line or in the environment.
func IsMaxTTLGiven(parsed *kong.Context) bool {
	return FlagOrigin(parsed, "max-ttl") == "--max-ttl" || trimVariable(os.Getenv(maxTTLVariable)) != ""
}

// ResolveMaxTTL is a [kong.ResolverFunc] that takes a [MaxTTLFlag] from REDLOCK_MAX_TTL. kong's own support for variables would
// fail the command if the value does not fit. But a command line that works without the variable has to work with it too,
// because one environment may serve a gateway and other commands.
func ResolveMaxTTL(parsed *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
	if !flag.Tag.Has("shared-max-ttl") {
		return nil, nil
	}
	var ttl time.Duration
	for _, other := range parsed.Flags() {
		if other.Name == "ttl" {
			ttl, _ = parsed.FlagValue(other).(time.Duration)
		}
	}
	return MaxTTLFromEnvironment(ttl).String(), nil
}

// MaxTTLFromEnvironment returns the value of REDLOCK_MAX_TTL, or the default MaxTTL if the variable is empty. It logs a warning
// and returns the default if the value is invalid, or shorter than ttl.
func MaxTTLFromEnvironment(ttl time.Duration) time.Duration {
	text := trimVariable(os.Getenv(maxTTLVariable))
	if text == "" {
		return redlock.DefaultMaxTTL
	}
	var problem string
	switch maxTTL, err := time.ParseDuration(text); {
	case err != nil || maxTTL < redlock.MinTTL || maxTTL > longestMaxTTL:
		problem = fmt.Sprintf("%.40q is not a duration between %v and a year, such as 30s", text, redlock.MinTTL)
	case ttl > maxTTL:
		problem = fmt.Sprintf("--ttl %v exceeds its value of %v: pass --ttl %v or less", ttl, maxTTL, maxTTL)
	default:
		return maxTTL
	}
	slog.Warn(fmt.Sprintf("redlock: using a MaxTTL of %v instead of %s, because %s", redlock.DefaultMaxTTL, maxTTLVariable, problem))
	return redlock.DefaultMaxTTL
}
