package redisnode

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// An ASK reply means that a Cluster slot is still migrating, so the node keeps its reconnect backoff. The first MOVED reply
// means that the migration has ended, so the node resets the backoff to reach the new owner quickly. Further MOVED replies
// do not reset the backoff again.
func TestNoteRejection_FirstMovedResetsReconnectBackoff(t *testing.T) {
	noServer := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no server") }
	n, err := (&Endpoint{Options: &redis.Options{Dialer: noServer}, Group: &Group{Tag: "t"}, locator: clusterLocator{&redis.ClusterOptions{Addrs: []string{"seed:1"}}}}).NewNode(clock.System())
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link = &link{target: &lookup.Candidate{Addr: "old:1"}}
	defer func() { n.link = nil }()
	for _, step := range []struct {
		reply string
		want  time.Duration
	}{{"ASK 1 a:1", maxReplaceBackoff}, {"MOVED 1 a:1", minReplaceBackoff}, {"MOVED 1 a:1", maxReplaceBackoff}} {
		n.replaceAt, n.replaceBackoff = time.Now().Add(time.Hour), maxReplaceBackoff
		if n.noteRejection(n.link, step.reply, true); n.replaceBackoff != step.want {
			t.Errorf("after %s the backoff is %v, want %v", step.reply, n.replaceBackoff, step.want)
		}
	}
}
