package servertest_test

import (
	"regexp"
	"strconv"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// Several free locks are acquired with one script call per server, and released with one more.
func TestTryAcquireAll_UsesOneScriptCall(t *testing.T) {
	t.Parallel()
	lab := newLab(t, 1) // with more servers, the call could return before the counted server has run the script
	l := lab.direct(longTTL, redlock.WithoutClockProbes())
	calls := func() int {
		text, err := lab.admin[0].Info(t.Context(), "commandstats").Result()
		testkit.Must(t, err)
		found := regexp.MustCompile(`cmdstat_evalsha:calls=(\d+)`).FindStringSubmatch(text)
		if found == nil {
			return 0
		}
		n, err := strconv.Atoi(found[1])
		testkit.Must(t, err)
		return n
	}
	names := []string{"a", "b", "c", "d"}
	acquiring, releasing := len(names), len(names)
	for range 20 { // takes the best of 20 rounds, because a starved process may split a batch
		before := calls()
		leases := mustTryAll(t, l, names)
		held := calls()
		testkit.Must(t, leases.Release(t.Context()))
		acquiring, releasing = min(acquiring, held-before), min(releasing, calls()-held)
	}
	if acquiring != 1 || releasing != 1 {
		t.Errorf("%d names take %d script calls to acquire, and %d to release, want 1", len(names), acquiring, releasing)
	}
}
