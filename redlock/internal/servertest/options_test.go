package servertest_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/redis/go-redis/v9"
)

func TestConnect_OpensConnections(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	l, err := redlock.New([]*redis.Options{{Addr: server.Addr(), ClientName: "ours"}})
	testkit.Must(t, err)
	client := connect(t, &redis.Options{Addr: server.Addr()})
	for _, want := range []int{0, 1} {
		if want == 1 {
			testkit.Must(t, l.Connect(t.Context()))
		}
		if got := strings.Count(client.ClientList(t.Context()).Val(), " name=ours "); got != want {
			t.Errorf("%d connections, want %d", got, want)
		}
	}
	testkit.Must(t, l.Close())
	wantIs(t, "Connect after Close", l.Connect(t.Context()), redlock.ErrClosed)
}
