package redisnode_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// After its Pub/Sub connection or the server fails, the node resubscribes, and announces Listening again.
func TestAnnouncements_ResubscribeAfterFailure(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(t *testing.T, server *redisserver.Server, plain *redis.Client){
		"the connection is killed": func(t *testing.T, _ *redisserver.Server, plain *redis.Client) {
			testkit.Must(t, plain.ClientKillByFilter(t.Context(), "TYPE", "pubsub").Err())
		},
		"the server restarts": func(t *testing.T, server *redisserver.Server, _ *redis.Client) {
			testkit.Must(t, server.Kill())
			testkit.Must(t, server.Restart(t.Context()))
		},
		"the server hangs": func(t *testing.T, server *redisserver.Server, _ *redis.Client) {
			testkit.Must(t, server.Pause())
			time.Sleep(7 * time.Second) // the node notices after two seconds, or later if the machine stalls
			testkit.Must(t, server.Resume())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := quorumtest.RedisServer(t)
			s := newWaitFixture(t, server.Addr())
			fault(t, server, s.plain)
			s.hears(quorum.Listening, "")
			answer := ask(t, s.node, patience, hold("holder"))
			wantVerdict(t, answer, quorum.Mine)
			s.queue("waiter")
			s.want(free("holder"), quorum.Mine)
			s.hears(quorum.Freed, "waiter")
		})
	}
}

// If the ACL forbids the channels, the node delivers no announcements and retries SUBSCRIBE with backoff. Locking still
// works.
func TestAnnouncements_BackOffWhenSubscribeIsForbidden(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 6, 2, "permissions for channels")
	server := quorumtest.RedisServer(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	testkit.Must(t, plain.Do(t.Context(), "ACL", "SETUSER", "locker", "on", ">s3cret", "~*", "resetchannels", "+@all").Err())
	node := open(t, &redis.Options{Addr: server.Addr(), Username: "locker", Password: "s3cret"})
	stop := node.Announcements(lock, "", func(a quorum.Announcement) { t.Errorf("heard %v", a) })
	defer stop()
	refused := func() int {
		text := plain.Info(t.Context(), "commandstats").Val()
		return number(t, text, `cmdstat_subscribe:calls=\d+,usec=\d+,usec_per_call=[\d.]+,rejected_calls=(\d+)`)
	}
	before := connections(t, plain)
	// the four backoffs between the attempts take 50, 100, 200 and 400 ms
	testkit.Eventually(t, "SUBSCRIBE has been refused five times", func() bool { return refused() >= 5 })
	if opened := connections(t, plain) - before; opened > 8 {
		t.Errorf("%d connections were opened, want at most 8", opened)
	}
	wantVerdict(t, ask(t, node, patience, asWaiter("w", 0, hold("holder"))), quorum.Mine)
	wantVerdict(t, ask(t, node, patience, asWaiter("w", 0, hold("other"))), quorum.Other)
	if answer := ask(t, node, patience, free("holder")); answer.Verdict != quorum.Mine || !answer.Waiting {
		t.Errorf("release = %+v, want mine, and that somebody waits", answer)
	}
}

// Close stops the subscriber and waits for it, even while the subscriber is reconnecting.
func TestClose_StopsSubscriber(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	for _, test := range []struct {
		name  string
		fault func()
	}{
		{"listening", func() {}},
		{"server hangs", func() { testkit.Must(t, server.Pause()) }},
		{"server is down", func() { testkit.Must(t, server.Resume()); testkit.Must(t, server.Kill()) }},
	} {
		node, err := redisnode.New(&redis.Options{Addr: server.Addr()}, clock.System())
		testkit.Must(t, err)
		stop := node.Announcements(lock, "", func(quorum.Announcement) {})
		test.fault()
		start := time.Now()
		testkit.Must(t, node.Close())
		if took := time.Since(start); took > patience/2 {
			t.Errorf("%s: Close took %v", test.name, took)
		}
		stop()
		node.Announcements(lock, "", func(quorum.Announcement) { t.Error("a closed node announces") })()
	}
}

// A thousand listeners share one connection. Once they stop, no subscription, connection or goroutine remains.
func TestProveAnnouncements_ListenersShareOneConnection(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	node := open(t, &redis.Options{Addr: server.Addr()})
	wantVerdict(t, ask(t, node, patience, acquire("warm")), quorum.Mine)
	before, goroutines := connections(t, plain), runtime.NumGoroutine()
	var listening sync.WaitGroup
	var stops []func()
	for i := range 1000 {
		listening.Add(1)
		stops = append(stops, node.Announcements(fmt.Sprint("key ", i), "", func(quorum.Announcement) { listening.Done() }))
	}
	listening.Wait()
	if opened := connections(t, plain) - before; opened != 1 {
		t.Errorf("%d connections were opened, want 1", opened)
	}
	if more := runtime.NumGoroutine() - goroutines; more > 5 {
		t.Errorf("%d additional goroutines, want at most 5", more)
	}
	channels := func() int { return len(plain.PubSubChannels(t.Context(), "*").Val()) }
	if n := channels(); n != 128 {
		t.Errorf("%d subscribed channels, want 128", n)
	}
	for _, stop := range stops {
		stop()
	}
	clients := func() int { return len(strings.Split(strings.TrimSpace(plain.ClientList(t.Context()).Val()), "\n")) }
	testkit.Eventually(t, "the subscriber has exited", func() bool {
		return channels() == 0 && clients() == 2 && runtime.NumGoroutine() <= goroutines
	})
}
