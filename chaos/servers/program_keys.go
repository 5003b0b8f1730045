package servers

import (
	"context"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// recordLastingKeys records a [experiment.Found] event for each key of a program's lock that has no TTL, or a longer one than the
// load's. Such a key keeps other clients from the lock, whatever TTL the program has logged.
func (n *processNode) recordLastingKeys(ctx context.Context, c *redis.Client, load experiment.Load) error {
	locks := make(map[string]bool)
	for _, lock := range load.Locks {
		locks[lock] = true
	}
	for _, e := range n.recorder.History() {
		if e.Kind == experiment.Acquired {
			locks[e.Name] = true
		}
	}
	const batch, noTTL = 1000, -1
	keys := c.Scan(ctx, 0, "", batch).Iterator()
	for key := range keys.Vals(ctx) {
		lock := lockOfKey(key, locks)
		if lock == "" || lock != key && !holdsOwner(ctx, c, key) {
			continue
		}
		left, err := c.PTTL(ctx, key).Result()
		if err != nil {
			return err
		}
		if left == noTTL || left > load.TTL {
			n.recorder.Append(experiment.Event{Kind: experiment.Found, Node: n.name, Name: lock, Data: key, Remaining: left})
		}
	}
	return keys.Err()
}

// lockOfKey returns the lock whose name is the key, perhaps after a prefix such as "lock:", or "" if there is none.
func lockOfKey(key string, locks map[string]bool) string {
	for more := !strings.HasPrefix(key, recordPrefix); more; _, key, more = strings.Cut(key, ":") {
		if locks[key] {
			return key
		}
	}
	return ""
}

// holdsOwner reports whether the key's value can identify the owner of a lock. A number is more likely a counter of fencing tokens.
func holdsOwner(ctx context.Context, c *redis.Client, key string) bool {
	value, err := c.Get(ctx, key).Result()
	return err == nil && strings.Trim(value, "0123456789") != ""
}
