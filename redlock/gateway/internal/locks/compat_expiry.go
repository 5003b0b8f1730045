package locks

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// replyMargin is the time allowed for replies to travel from the nodes to the client. A lock library relies on its lock for
// the whole TTL, counted from the reply. The nodes therefore keep the lock longer: by replyMargin, and by 2% for clock
// drift.
const replyMargin = 20 * time.Millisecond

// nodeTTL returns the TTL to set on the nodes for a lock that the client wants to rely on for d.
func nodeTTL(d time.Duration) time.Duration { return d + d/50 + replyMargin }

// ClientTTL returns how long a client can rely on a lock whose TTL on the nodes is d. It is the inverse of nodeTTL, but
// returns at least a millisecond.
func ClientTTL(d time.Duration) time.Duration {
	return max((d-replyMargin)/51*50, time.Millisecond)
}

// ExpiryOf converts a client's expiry of n units to a duration. It returns an error reply if the expiry is not positive, or
// if the TTL on the nodes would exceed maxTTL, the Locker's upper limit for TTLs. remedy tells the user how to shorten the
// expiry.
func ExpiryOf(n int64, unit, maxTTL time.Duration, remedy string) (time.Duration, resp.Error) {
	longest := ClientTTL(maxTTL)
	switch {
	case n <= 0:
		return 0, resp.Error(fmt.Sprintf("ERR invalid expire time %d: a lock needs a positive one, such as %s", n, ExampleExpiry(maxTTL)))
	case n <= int64(longest/unit):
		return time.Duration(n) * unit, ""
	}
	if n <= int64(longestAdvised/unit) {
		remedy += fmt.Sprintf(", or restart the gateway with --max-ttl %v", nodeTTL(time.Duration(n)*unit).Truncate(time.Second)+time.Second)
	}
	symbol := map[time.Duration]string{time.Second: "s", time.Millisecond: "ms"}[unit]
	limit := cmp.Or(longest.Truncate(time.Second), longest.Truncate(time.Millisecond))
	return 0, resp.Error(fmt.Sprintf("ERR an expiry of %d%s is over %v, the longest that this gateway allows: %s", n, symbol, limit, remedy))
}

// longestAdvised is the longest expiry for which an error reply suggests a greater --max-ttl. No Locker allows over a year.
const longestAdvised = 350 * 24 * time.Hour

// ExampleExpiry returns advice for an error reply: a round expiry of at most 30 s that a gateway with maxTTL accepts.
func ExampleExpiry(maxTTL time.Duration) string {
	example, step := min(ClientTTL(maxTTL), 30*time.Second), 10*time.Second
	for step > example {
		step /= 10
	}
	example = example.Truncate(step)
	return fmt.Sprintf("PX %d, or timeout=%g in redis-py", example.Milliseconds(), example.Seconds())
}
