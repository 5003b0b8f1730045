package pipe

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/upstream"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// An ASK reply means that a Cluster slot is still migrating, so the node keeps its reconnect backoff. The first MOVED reply
// means that the migration has ended, so the node resets the backoff to reach the new owner quickly. Further MOVED replies
// do not reset the backoff again.
func TestNoteRejection_FirstMovedResetsReconnectBackoff(t *testing.T) {
	noServer := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no server") }
	opts := &redis.Options{Dialer: noServer}
	source := upstream.OnCluster([]string{"seed:1"}, "t", opts)
	p := New(Config{
		Clock: clock.System(), Keys: wire.TaggedKeyspace("t"), Replicated: true,
		Source: source, Connector: conn.NewConnector(opts, source.Dialer, source.Identify, clock.System()),
	})
	defer p.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.link = &link{target: &lookup.Candidate{Addr: "old:1"}}
	defer func() { p.link = nil }()
	for _, step := range []struct {
		reply string
		want  time.Duration
	}{{"ASK 1 a:1", maxReplaceBackoff}, {"MOVED 1 a:1", minReplaceBackoff}, {"MOVED 1 a:1", maxReplaceBackoff}} {
		p.replacement.at, p.replacement.backoff = time.Now().Add(time.Hour), maxReplaceBackoff
		if p.noteRejection(p.link, step.reply, true); p.replacement.backoff != step.want {
			t.Errorf("after %s the backoff is %v, want %v", step.reply, p.replacement.backoff, step.want)
		}
	}
}
