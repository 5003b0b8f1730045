package quorumtest

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/internal/testenv"
)

// NeedsRedis skips the test if the installed server is older than Redis major.minor. what names the feature that the test
// needs. Valkey counts as having every feature of Redis 7.2.
func NeedsRedis(t testing.TB, major, minor int, what string) {
	t.Helper()
	if have := serverVersion(); have.olderThan(major, minor) {
		testenv.Skipf(t, "needs Redis %d.%d for %s, and this is %d.%d", major, minor, what, have.major, have.minor)
	}
}

// SetUser returns an ACL SETUSER command with these rules. For servers before Redis 6.2, which have no channel permissions,
// it omits the channel rules.
func SetUser(rules ...any) []any {
	if serverVersion().olderThan(6, 2) {
		rules = slices.DeleteFunc(slices.Clone(rules), func(rule any) bool {
			text := fmt.Sprint(rule)
			return strings.HasPrefix(text, "&") || text == "resetchannels"
		})
	}
	return append([]any{"ACL", "SETUSER"}, rules...)
}

type version struct{ major, minor int }

func (v version) olderThan(major, minor int) bool {
	return v.major < major || v.major == major && v.minor < minor
}

// serverVersion is that of the redis-server on the PATH, or the newest of all if it does not tell.
var serverVersion = sync.OnceValue(func() version {
	binary, _ := exec.LookPath("redis-server") // without it, the command fails and prints nothing
	out, _ := exec.Command(binary, "--version").Output()
	return parseVersion(string(out))
})

func parseVersion(text string) (v version) {
	if _, err := fmt.Sscanf(text, "Redis server v=%d.%d.", &v.major, &v.minor); err != nil {
		return version{major: 1 << 30}
	}
	return v
}
