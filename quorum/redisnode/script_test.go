package redisnode_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

func TestScript_IsReloadedAfterScriptFlush(t *testing.T) {
	t.Parallel()
	_, plain, node := serve(t)
	for range 2 {
		testkit.Must(t, plain.ScriptFlush(t.Context()).Err())
		wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	}
	testkit.Must(t, plain.ScriptFlush(t.Context()).Err())
	op := acquire("batch")
	release, again := op, op
	release.Kind, release.TTL = quorum.Release, 0
	again.Value = "another"
	wantVerdicts(t, node, []quorum.Op{op, release, again, op, withDeadline(acquire("other"))},
		quorum.Mine, quorum.Mine, quorum.Mine, quorum.Other, quorum.Mine)
}

func wantVerdicts(t *testing.T, node *redisnode.Node, batch []quorum.Op, want ...quorum.Verdict) {
	t.Helper()
	for i, answer := range askAll(t, node, batch) {
		if answer.Verdict != want[i] {
			t.Errorf("operation %d = %v (%v), want %v", i, answer.Verdict, answer.Err, want[i])
		}
	}
}

func TestACL_DocumentedPermissionsSufficeForLocks(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	opts := &redis.Options{Addr: server.Addr()}
	asUser := *opts
	aclUser("+eval", "+evalsha", "+time", "+get", "+set", "+pttl", "+pexpire", "+del")(t, plainClient(t, opts), &asUser)
	node := open(t, &asUser)
	for _, kind := range []quorum.Kind{quorum.Acquire, quorum.Extend, quorum.Heal, quorum.Inspect, quorum.Release} {
		op := acquire("key")
		op.Kind = kind
		wantVerdict(t, ask(t, node, patience, op), quorum.Mine)
	}
	op := acquire("key")
	op.Kind, op.TTL = quorum.Release, 0
	wantVerdict(t, ask(t, node, patience, op), quorum.Mine)
}

// MGET is only an optimization for batched releases, so they must work on a server that has disabled it.
func TestBatchedReleases_WorkWithoutMGET(t *testing.T) {
	t.Parallel()
	node := open(t, &redis.Options{Addr: quorumtest.RedisServer(t, redisserver.WithConfig("--rename-command", "MGET", "")).Addr()})
	batch := []quorum.Op{acquire("one"), acquire("two")}
	wantVerdicts(t, node, batch, quorum.Mine, quorum.Mine)
	for i := range batch {
		batch[i].Kind, batch[i].TTL, batch[i].Announce = quorum.Release, 0, true
	}
	wantVerdicts(t, node, batch, quorum.Mine, quorum.Mine)
}

// The permissions in the package documentation are enough to publish and receive release announcements.
func TestACL_DocumentedPermissionsSufficeForWaiters(t *testing.T) {
	t.Parallel()
	addr := quorumtest.RedisServer(t).Addr()
	s := newWaitFixture(t, addr)
	rights := strings.Fields("+eval +evalsha +time +get +set +pttl +pexpire +del +exists +zadd +zcard +zrange +zrangebyscore " +
		"+zrem +zscore +publish +subscribe +unsubscribe +ping resetkeys ~the* ~redlock:* resetchannels &redlock:freed:* &redlock:taken:*")
	rules := []any{"locker", "on", ">s3cret"}
	for _, right := range rights {
		rules = append(rules, right)
	}
	testkit.Must(t, s.plain.Do(t.Context(), quorumtest.SetUser(rules...)...).Err())
	opts := &redis.Options{Addr: addr, Username: "locker", Password: "s3cret"}
	s.stop()
	s.node = open(t, opts)
	stop := s.node.Announcements(lock, "", func(a quorum.Announcement) { s.heard <- a })
	defer stop()
	s.hears(quorum.Listening, "")
	s.queue("somebody")
	s.want(free("holder"), quorum.Mine)
	s.hears(quorum.Freed, "somebody")
}

// Redis identifies a cached script by the SHA-1 of its source. If SCRIPT EXISTS finds the SHA-1 of a committed file, the
// node must therefore have sent exactly the contents of that file.
func TestProveScripts_SentToServerMatchCommittedFiles(t *testing.T) {
	t.Parallel()
	wantCached := func(t *testing.T, url string, servers []*redis.Client, files ...string) {
		t.Helper()
		vote := acquire("key")
		vote.Guard = &quorum.Guard{MaxTTL: time.Minute, Size: 1}
		wantVerdict(t, ask(t, openURL(t, url), patience, vote), quorum.Quarantined)
		for _, file := range files {
			source, err := os.ReadFile("internal/lua/" + file)
			testkit.Must(t, err)
			if !slices.ContainsFunc(servers, func(server *redis.Client) bool {
				return slices.Contains(redis.NewScript(string(source)).Exists(t.Context(), server).Val(), true)
			}) {
				t.Errorf("no server has received %s", file)
			}
		}
	}
	t.Run("single server", func(t *testing.T) {
		server, plain, _ := serve(t)
		wantCached(t, server.Addr(), []*redis.Client{plain}, "generated/batch.lua", "guard.lua")
	})
	t.Run("Cluster", func(t *testing.T) {
		quorumtest.NeedsRedis(t, 7, 0, "the test's Cluster")
		shards := quorumtest.Cluster(t)
		url := "redis+cluster://" + shards[0].Options().Addr + "?replicas=0&tag=locks"
		wantCached(t, url, shards, "generated/batch_cluster.lua", "guard.lua", "term.lua")
	})
}
