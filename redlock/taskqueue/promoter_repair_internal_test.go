package taskqueue

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestRepairer_TriesAgainWithinAMinuteOfADenial(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	defer client.Close()
	testkit.Must(t, client.Do(t.Context(), "ACL", "SETUSER", "default", "resetkeys").Err())
	var r repairer
	testkit.Must(t, r.step(t.Context(), client, namesOf(DefaultPrefix, "q").tasks, false))
	if pause := time.Until(r.nextPass); pause <= 0 || pause > time.Minute {
		t.Errorf("the next pass is in %v, want a pause of up to a minute", pause)
	}
}
