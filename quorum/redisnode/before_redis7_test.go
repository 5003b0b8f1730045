package redisnode_test

import (
	_ "embed"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

//go:embed testdata/before_redis7.lua
var beforeRedis7 string

// The batch script has code paths for servers older than Redis 7, but most test machines have a newer server. To run those
// paths, the test prepends Lua code that makes a newer server behave like an old one.
func TestBatchScript_BeforeRedis7(t *testing.T) {
	redisnode.PrependToBatchScript(t, beforeRedis7)

	t.Run("conformance", func(t *testing.T) {
		opts := &redis.Options{Addr: quorumtest.RedisServer(t).Addr()}
		quorumtest.Conformance(t, func(t *testing.T) quorumtest.Fixture { return fixture(t, opts) })
	})
	t.Run("permissions", func(t *testing.T) {
		t.Run("of a lock", TestACL_DocumentedPermissionsSufficeForLocks)
		t.Run("of a listener", TestACL_DocumentedPermissionsSufficeForWaiters)
		t.Run("missing", TestACL_ErrorNamesMissingPermission)
		t.Run("for one key of a batch", TestBatching_ForbiddenKeyFailsOnlyItsOwnOperation)
	})
	t.Run("tokens", TestToken_EqualsClientsHintOnlyIfHintExceedsEarlierTokens)
	t.Run("releases in one batch", TestBatchedReleases_WorkWithoutMGET)
	t.Run("error codes", func(t *testing.T) {
		_, plain, node := serve(t)
		testkit.Must(t, plain.RPush(t.Context(), "list", "no lock").Err())
		answers := askAll(t, node, []quorum.Op{acquire("list"), acquire("free")})
		wantError(t, answers[0], "WRONGTYPE", true, "other data")
		wantVerdict(t, answers[1], quorum.Mine)
	})
}
