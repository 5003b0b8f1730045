package servertest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

const unguardedReplica = "the primary has a replica, but none is declared"

func openUnguarded(t *testing.T, url string) *redlock.Locker {
	t.Helper()
	l, err := redlock.Open(t.Context(), []string{url}, redlock.WithGuard(redlock.GuardOff), redlock.WithTTL(30*time.Second))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, l.Close()) })
	return l
}

func TestGuardOff_RefusesGroupWithUndeclaredReplica(t *testing.T) {
	primary, _ := startGroup(t, 1)
	awaitRefusal(t, openUnguarded(t, groupURL(primary, 0)), unguardedReplica, "turn the guard on")
}

func TestProveGuardOff_StopsGrantingWhileGroupHasReplica(t *testing.T) {
	primary, g := startGroup(t, 0)
	l := openUnguarded(t, groupURL(primary, 0))
	try := func() error {
		_, err := l.TryAcquire(t.Context(), fmt.Sprint(time.Now().UnixNano()), redlock.WithoutRenewal())
		return err
	}
	retry(t, try)
	replica, err := g.AddMember(t.Context())
	testkit.Must(t, err)
	testkit.Must(t, replica.Follow(t.Context(), primary))
	testkit.Must(t, primary.AwaitReplicas(t.Context(), replica))
	testkit.Eventually(t, "the Locker refuses the primary", func() bool {
		err := try()
		return errors.Is(err, redlock.ErrNoQuorum) && strings.Contains(err.Error(), unguardedReplica)
	})
	testkit.Must(t, replica.Promote(t.Context()))
	retry(t, try)
}

func TestProveGuardOff_FollowsSlotOfClusterWithoutReplicas(t *testing.T) {
	c, err := topology.StartCluster(t.Context(), topology.Config{Shards: 2})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	tag := c.Tag(0, "locks")
	l := openUnguarded(t, "redis+cluster://"+c.Addrs()[0]+"?replicas=0&tag="+tag)
	work := func() error { return l.TryDo(t.Context(), fmt.Sprint(time.Now().UnixNano()), noWork) }
	retry(t, work)
	testkit.Must(t, c.Migrate(t.Context(), tag, c.Shards[0][0], c.Shards[1][0]))
	retry(t, work)
}
