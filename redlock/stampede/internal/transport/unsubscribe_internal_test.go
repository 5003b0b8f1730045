package transport

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestSubscriber_UnsubscribesAgainAMinuteAfterARefusal(t *testing.T) {
	t.Parallel()
	addr := quorumtest.RedisServer(t).Addr()
	admin, client := redis.NewClient(&redis.Options{Addr: addr}), redis.NewClient(&redis.Options{Addr: addr, Username: "u", Password: "secret"})
	t.Cleanup(func() { admin.Close(); client.Close() })
	testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser("u", "on", ">secret", "+subscribe", "&*")...).Err())
	clk := clock.NewSkewed(clock.Process())
	s := NewSubscriber(client, clk, new(Sequence))
	defer s.Close()
	kept := s.Listen("kept")
	wait := func(channel string) {
		l := s.Listen(channel)
		defer l.Stop()
		l.AwaitConfirmed(t.Context(), time.Minute)
	}
	isGone := func(channel string) func() bool {
		return func() bool { return admin.PubSubNumSub(t.Context(), channel).Val()[channel] == 0 }
	}
	wait("refused")
	testkit.Eventually(t, "the refusal has ended the connection", isGone("refused"))
	kept.AwaitConfirmed(t.Context(), time.Minute)
	testkit.Must(t, admin.Do(t.Context(), "ACL", "SETUSER", "u", "+unsubscribe").Err())
	wait("idle")
	clk.Suspend(time.Minute)
	testkit.Eventually(t, "the idle subscription is gone", isGone("idle"))
}
