package servers

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestRecordLastingKeys_FindsOnlyLocksThatOutlastTheTTL(t *testing.T) {
	ctx, c := t.Context(), redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr(), ReadTimeout: time.Minute})
	defer c.Close()
	testkit.Must(t, errors.Join(
		c.Set(ctx, "report", "4711", 0).Err(), c.Set(ctx, "app:lock:order:7", "owner", time.Hour).Err(), c.HSet(ctx, "hash", "owner", 1).Err(),
		c.Set(ctx, "short", "owner", time.Minute).Err(), c.Set(ctx, "token:report", "17", 0).Err(), c.Set(ctx, "redlock:x:report", "record", 0).Err(),
		c.Set(ctx, "data", "value", 0).Err(), c.LPush(ctx, "queue:report", "task").Err(),
	))
	r := experiment.NewRecorder(func() time.Duration { return 0 }, nil)
	r.Append(experiment.Event{Kind: experiment.Acquired, Name: "order:7"})
	load := experiment.Load{Locks: []string{"report", "short", "hash"}, TTL: 2 * time.Minute}
	testkit.Must(t, newProcessNode("n1", nil, r).recordLastingKeys(ctx, c, load))
	got := make(map[string]string)
	for _, e := range r.History()[1:] {
		if got[e.Data] = e.Name; (e.Remaining > 0) != (e.Name == "order:7") {
			t.Errorf("the key %q has the TTL %v", e.Data, e.Remaining)
		}
	}
	if want := map[string]string{"report": "report", "app:lock:order:7": "order:7", "hash": "hash"}; !maps.Equal(got, want) {
		t.Errorf("found the keys and locks %q, want %q", got, want)
	}
}
