package atomic

import (
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// Recipes runs the recipes on the servers of one client.
//
// [New] makes one; its zero value is not usable. All methods may be called from several goroutines. With an error, the
// other results are zero. There is nothing to close: the caller keeps the client.
//
// # Lost replies
//
// Calls are never retried implicitly, regardless of the client's MaxRetries. If a reply is lost, the error is an
// [ErrUnknown], and the effect of repeating the call depends on the recipe:
//
//   - [Recipes.Increment] counts once more. If the lost call also counted, one of the two counts is wasted. The maximum
//     still holds.
//   - [Recipes.PushUnique] never appends twice. But it cannot tell an earlier call of its own from somebody else's: it
//     reports that the element was already there.
//   - [Recipes.Hit] counts another hit. Fewer hits are allowed than possible, never more.
//   - [Recipes.Reserve] is safe to repeat: the order ID identifies the order. The repeat reserves nothing and says that
//     it is one.
//
// # Clocks
//
// Windows, and counters with a TTL, expire by the server's clock:
//
//	server clock   windows of Hit                           counters with a TTL        case of TestProveServerClock_AffectsWindowsAsDocumented
//	steps back     expire at most one window's length late  expire later by the step   a step back
//	steps ahead    expire early: hits are allowed again     expire early               a step forward
//	runs slow      last longer by the time it loses         last longer as well        a slow clock
type Recipes struct {
	client  redis.UniversalClient
	sharded bool // the client picks the server by the key's hash tag
}

// New returns Recipes on a client: standalone, Sentinel, Cluster or Ring. It does no I/O. If the client is nil, it
// returns a [*ConfigError].
//
// The server runs Redis 5 or later, and 6.0.6 or later for PushUnique. Its user must be allowed to run EVAL, EVALSHA and TYPE, and in
// addition GET and INCR for Increment; LPOS and RPUSH for PushUnique; GET, INCR, PTTL and PEXPIRE for Hit; GET, HGET,
// DECRBY, LPUSH and HSET for Reserve. If one is missing, nothing is written; before Redis 7, earlier writes of Hit and
// Reserve remain.
//
// How soon a call returns after its context has ended depends on the client. go-redis does not watch the context while
// it waits for a reply; with Options.ContextTimeoutEnabled it observes its deadline.
func New(client redis.UniversalClient) (*Recipes, error) {
	if err := configError(redisscript.CheckClient(client)); err != nil {
		return nil, err
	}
	return &Recipes{client: client, sharded: redisscript.IsSharded(client)}, nil
}
