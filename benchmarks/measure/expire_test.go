package measure

import (
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestFleetExpire_ReturnsWhenOnlyOtherKeysAreLeft(t *testing.T) {
	quorumtest.RedisServer(t) // skips the test if Redis is not installed
	fleet, err := StartFleet(t.Context(), 2)
	testkit.Must(t, err)
	defer fleet.Close()
	testkit.Must(t, fleet.clients[0].Set(t.Context(), "other", "", time.Hour).Err())
	before, err := fleet.Keys(t.Context())
	testkit.Must(t, err)
	for _, client := range fleet.clients {
		testkit.Must(t, client.Set(t.Context(), "counter:1", "", time.Hour).Err())
	}
	_, err = fleet.Expire(t.Context(), "counter:*")
	testkit.Must(t, err)
	if after, err := fleet.Keys(t.Context()); err != nil || !slices.Equal(after, before) {
		t.Errorf("keys on each server = %v, %v; want %v", after, err, before)
	}
}
