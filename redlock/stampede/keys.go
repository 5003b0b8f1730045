package stampede

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
)

// names holds the Redis keys, the Pub/Sub channel and the lock name that belong to one cache key. They share a hash tag, so
// on a Cluster they are in one slot.
type names struct{ value, claim, failed, channel, lock string }

func namesOf(prefix, key string) names {
	base := prefix + "{" + key + "}"
	// Build all names with one allocation, because this runs on every cache hit.
	all, n := base+":v"+base+":l"+base+":e"+base+":n", len(base)+2
	return names{value: all[:n], claim: all[n : 2*n], failed: all[2*n : 3*n], channel: all[3*n:], lock: all[:len(base)]}
}

// probeNames returns the names of a new key that no application uses, for requests that only test a server. The Redis user needs no
// further permission for them.
func probeNames(prefix string) names {
	return namesOf(prefix, fmt.Sprintf("probe-%016x", rand.Uint64()))
}

func checkKey(key string) error {
	switch {
	case key == "":
		return errors.New("the key is empty")
	case len(key) > MaxKeyBytes:
		return fmt.Errorf("key %.32q... of %d bytes is over %d", key, len(key), MaxKeyBytes)
	case strings.HasPrefix(key, "}"):
		return fmt.Errorf("key %q begins with a brace, which would leave it without a Redis Cluster hash tag", key)
	}
	return nil
}
