package redisscript_test

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

func TestClientChecks_DetectNilAndShardedClients(t *testing.T) {
	server, cluster := redis.NewClient(&redis.Options{Addr: "127.0.0.1:0"}), redis.NewClusterClient(&redis.ClusterOptions{})
	ring := redis.NewRing(&redis.RingOptions{})
	t.Cleanup(func() { _, _, _ = server.Close(), cluster.Close(), ring.Close() })
	auto := func(c redis.UniversalClient) redis.UniversalClient {
		wrapper, err := c.AutoPipeline()
		testkit.Must(t, err)
		return wrapper
	}
	tests := map[string]struct {
		client       redis.UniversalClient
		nil, sharded bool
	}{
		"nothing":                {nil, true, false},
		"a nil client":           {(*redis.Client)(nil), true, false},
		"a nil cluster client":   {(*redis.ClusterClient)(nil), true, true},
		"a nil ring":             {(*redis.Ring)(nil), true, true},
		"a client":               {new(redis.Client), false, false},
		"a cluster client":       {new(redis.ClusterClient), false, true},
		"a ring":                 {new(redis.Ring), false, true},
		"a client of the caller": {struct{ redis.UniversalClient }{}, false, false},
		"a wrapped client":       {struct{ redis.UniversalClient }{auto(server)}, false, false},
		"a wrapped cluster":      {struct{ redis.UniversalClient }{auto(cluster)}, false, true},
		"a wrapped ring":         {struct{ redis.UniversalClient }{ring}, false, true},
	}
	for name, tc := range tests {
		if err := redisscript.CheckClient(tc.client); (err != nil) != tc.nil {
			t.Errorf("%s: CheckClient returns %v, want an error: %v", name, err, tc.nil)
		}
		if got := redisscript.IsSharded(tc.client); got != tc.sharded {
			t.Errorf("%s: IsSharded = %v, want %v", name, got, tc.sharded)
		}
	}
}

func TestNoteFailure_WarnsIfWrapperHidesCluster(t *testing.T) {
	log := noticetest.Capture(t)
	cluster := redis.NewClusterClient(&redis.ClusterOptions{})
	defer cluster.Close()
	synctest.Test(t, func(t *testing.T) {
		testRuns++
		time.Sleep(time.Duration(testRuns) * time.Hour) // the rate limit of the warning outlives a run of this test
		redisscript.NoteFailure(t.Context(), struct{ redis.UniversalClient }{cluster}, io.EOF)
	})
	if !strings.Contains(log.String(), "pass the *redis.ClusterClient itself") {
		t.Errorf("the log is %q, want advice", log)
	}
}

var testRuns int
