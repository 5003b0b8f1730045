package servertest_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// evictKey makes the server evict a key, and then removes the limit of its memory again.
func evictKey(t *testing.T, admin *redis.Client) {
	t.Helper()
	testkit.Must(t, admin.Do(t.Context(), "SET", "cached", "value", "EX", 3600).Err())
	testkit.Must(t, admin.ConfigSet(t.Context(), "maxmemory-policy", "volatile-lru").Err())
	testkit.Must(t, admin.ConfigSet(t.Context(), "maxmemory", "1").Err())
	testkit.Eventually(t, "the key is evicted", func() bool { return admin.Exists(t.Context(), "cached").Val() == 0 })
	testkit.Must(t, admin.ConfigSet(t.Context(), "maxmemory", "0").Err())
}

func TestEviction_IsLoggedOnceIfUserMayKnow(t *testing.T) {
	for _, tc := range []struct {
		policy    redlock.GuardPolicy
		info      string
		evictions bool
		want      int
	}{
		{redlock.GuardDefault, "+info", true, 1},
		{redlock.GuardDefault, "+info", false, 0},
		{redlock.GuardOff, "+info", true, 1},
		{redlock.GuardOff, "+info", false, 0},
		{redlock.GuardOff, "-info", true, 0},
	} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			log, addr := noticetest.Capture(t), quorumtest.LockNodes(t, 1)[0].Addr()
			admin := connect(t, &redis.Options{Addr: addr})
			testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser("u", "on", ">pw", "~*", "+@all", tc.info)...).Err())
			if tc.evictions {
				evictKey(t, admin)
			}
			l, err := redlock.Open(t.Context(), []string{"redis://u:pw@" + addr}, redlock.WithGuard(tc.policy))
			testkit.Must(t, err)
			for range 2 { // each iteration opens a new connection
				retry(t, func() error { return l.Ready(t.Context()) })
				testkit.Must(t, admin.Do(t.Context(), "CLIENT", "KILL", "USER", "u").Err())
			}
			testkit.Must(t, l.Close())
			if got := strings.Count(log.String(), "has evicted keys"); got != tc.want {
				t.Errorf("%d warnings, want %d: %s", got, tc.want, log)
			}
		})
	}
}

func TestEviction_IsNoticedOnOpenConnection(t *testing.T) {
	log := noticetest.Capture(t)
	synctest.Test(t, func(t *testing.T) {
		server := fakeredis.New(0, clock.Process(), fakeredis.Config{})
		defer server.Close()
		l, err := redlock.New([]*redis.Options{server.Link(0).Options()})
		testkit.Must(t, err)
		defer l.Close()
		testkit.Must(t, l.Bootstrap(t.Context()))
		mustTry(t, l, "job")
		sleep(90 * time.Second)
		server.CountEviction()
		sleep(62 * time.Second)
	})
	if got := strings.Count(log.String(), "has evicted keys"); got != 1 {
		t.Errorf("%d warnings, want 1: %s", got, log)
	}
}

func TestOpen_WarnsOfEmptyHost(t *testing.T) {
	addr := quorumtest.LockNodes(t, 1)[0].Addr()
	port := addr[strings.LastIndex(addr, ":"):]
	for url, want := range map[string]int{"redis://" + port: 1, port: 1, "redis://localhost" + port: 0} {
		log := noticetest.Capture(t)
		l, err := redlock.Open(t.Context(), []string{url})
		testkit.Must(t, err)
		retry(t, func() error { return l.Ready(t.Context()) })
		testkit.Must(t, l.Close())
		if got := strings.Count(log.String(), "the URL has no host"); got != want {
			t.Errorf("%s: %d warnings, want %d: %s", url, got, want, log)
		}
	}
}
