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
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

func TestScriptForgotten(t *testing.T) {
	_, plain, node := serve(t)
	for range 2 {
		must(t, plain.ScriptFlush(t.Context()).Err())
		wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	}
	must(t, plain.ScriptFlush(t.Context()).Err())
	op := acquire("batch")
	release, again := op, op
	release.Kind, release.TTL = quorum.Release, 0
	again.Value = "another"
	wantInTurn(t, node, []quorum.Op{op, release, again, op, limited(acquire("other"))},
		quorum.Mine, quorum.Mine, quorum.Mine, quorum.Other, quorum.Mine)
}

func wantInTurn(t *testing.T, node *redisnode.Node, batch []quorum.Op, want ...quorum.Verdict) {
	t.Helper()
	for i, answer := range askAll(t, node, batch) {
		if answer.Verdict != want[i] {
			t.Errorf("operation %d = %v (%v), want %v", i, answer.Verdict, answer.Err, want[i])
		}
	}
}

func TestUserNeedsOnlyTheDocumentedRights(t *testing.T) {
	server := quorumtest.RedisServer(t)
	opts := &redis.Options{Addr: server.Addr()}
	asUser := *opts
	user("+eval", "+evalsha", "+time", "+get", "+set", "+pttl", "+pexpire", "+del")(t, plainClient(t, opts), &asUser)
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

// A server whose operator has turned off a command that is optional does not refuse releases that are sent together.
func TestServerWithoutMGET(t *testing.T) {
	node := open(t, &redis.Options{Addr: quorumtest.RedisServer(t, redisserver.WithConfig("--rename-command", "MGET", "")).Addr()})
	batch := []quorum.Op{acquire("one"), acquire("two")}
	wantInTurn(t, node, batch, quorum.Mine, quorum.Mine)
	for i := range batch {
		batch[i].Kind, batch[i].TTL, batch[i].Announce = quorum.Release, 0, true
	}
	wantInTurn(t, node, batch, quorum.Mine, quorum.Mine)
}

// The rights that the package's doc asks for are enough to announce and to listen.
func TestListenerNeedsOnlyTheDocumentedRights(t *testing.T) {
	addr := quorumtest.RedisServer(t).Addr()
	s := newScene(t, addr)
	rights := strings.Fields("+eval +evalsha +time +get +set +pttl +pexpire +del +exists +zadd +zcard +zrange +zrangebyscore " +
		"+zrem +zscore +publish +subscribe +unsubscribe +ping resetkeys ~the* ~redlock:* resetchannels &redlock:freed:* &redlock:taken:*")
	rules := []any{"locker", "on", ">s3cret"}
	for _, right := range rights {
		rules = append(rules, right)
	}
	must(t, s.plain.Do(t.Context(), quorumtest.SetUser(rules...)...).Err())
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

// Redis names a script by the SHA-1 of its source, so a file that the server has in its cache is exactly what was sent.
func TestProveScripts_AreSentAsCommitted(t *testing.T) {
	wantCached := func(t *testing.T, url string, servers []*redis.Client, files ...string) {
		t.Helper()
		vote := acquire("key")
		vote.Guard = &quorum.Guard{MaxTTL: time.Minute, Size: 1}
		wantVerdict(t, ask(t, openURL(t, url), patience, vote), quorum.Quarantined)
		for _, file := range files {
			source, err := os.ReadFile("internal/lua/" + file)
			must(t, err)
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
