package redisscript_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

func TestClientChecks_DetectNilAndShardedClients(t *testing.T) {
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
