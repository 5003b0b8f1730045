package fence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// A Redis guards keys of a Redis server or cluster, with scripts that check the token and do the work in one atomic
// step. A resource is the name of a key. Its newest token is stored under
//
//	redlock:fence:{tag}...
//
// where tag is the hash tag of the resource, so that both keys are in the same slot of a cluster.
//
// It is a [Guard], but not a [WriteGuard], because Redis can block other clients only during a script. So write with
// [Redis.Set], or with a script of your own and [Redis.Run].
//
// The server has to keep the newest tokens as long as the data. So set maxmemory-policy noeviction, or guard keys may
// be evicted before the data. After a failover, a replica lacks the latest writes, of the data and of the tokens. The
// server does not have to be a node of the lock.
//
// Retries by the client cannot harm other holders, since each one is checked again. But they may run a script of yours
// twice for the same holder.
//
// Methods may be called from several goroutines. You have to close the client yourself.
type Redis struct {
	client redis.UniversalClient
	keep   time.Duration // 0: forever
}

// A RedisOption configures a [Redis]. [NewRedis] validates all options together.
type RedisOption func(*redisConfig)

// redisConfig holds the settings of a Redis.
type redisConfig struct {
	keep    time.Duration
	expires bool
}

// WithGuardTTL makes the guard forget the newest token of a resource after ttl, at least 1 ms, in which no token was
// admitted. Default: the token is kept forever, in one small key per resource.
//
// A forgotten token no longer stops an old holder. So ttl must be longer than any process or queued request with an old
// token may take to come back: days rather than minutes. Use the same ttl for all users of a resource, since each
// admitted token sets it again.
func WithGuardTTL(ttl time.Duration) RedisOption {
	return func(c *redisConfig) { c.keep, c.expires = ttl, true }
}

func (c redisConfig) validate() error {
	if c.expires && c.keep < time.Millisecond {
		return fmt.Errorf("guard TTL %v is under %v", c.keep, time.Millisecond)
	}
	return nil
}

// NewRedis returns a guard for the server or cluster of a client. It does no I/O. Its error names all invalid
// arguments.
func NewRedis(client redis.UniversalClient, opts ...RedisOption) (*Redis, error) {
	var c redisConfig
	for _, opt := range opts {
		if opt != nil {
			opt(&c)
		}
	}
	if err := argumentError("NewRedis", c.validate(), redisscript.CheckClient(client)); err != nil {
		return nil, err
	}
	return &Redis{client: client, keep: c.keep}, nil
}

var (
	registerScript = newScript("return redis.status_reply('OK')")
	getScript      = newScript("return redis.call('GET', KEYS[1])")
	setScript      = newScript("if ARGV[2] == '0' then return redis.call('SET', KEYS[1], ARGV[1]) end\n" +
		"return redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])")
)

// Register implements [Guard]. Call it before you read the resource with any other command. [Redis.Get] does both in
// one step.
func (r *Redis) Register(ctx context.Context, resource string, token uint64) error {
	return r.Run(ctx, registerScript, resource, token, nil).Err()
}

// Get presents a token and reads the resource, which is a string. If it does not exist, the error is redis.Nil, and the
// token is registered all the same.
func (r *Redis) Get(ctx context.Context, resource string, token uint64) (string, error) {
	return r.Run(ctx, getScript, resource, token, []string{resource}).Text()
}

// Set presents a token and sets the resource to a string. The resource expires after ttl, in whole milliseconds, or
// never if ttl is 0.
func (r *Redis) Set(ctx context.Context, resource string, token uint64, value string, ttl time.Duration) error {
	if ttl != 0 && ttl < time.Millisecond {
		return fmt.Errorf("fence: %q: TTL %v is neither 0 nor at least %v", resource, ttl, time.Millisecond)
	}
	return r.Run(ctx, setScript, resource, token, []string{resource}, value, ttl.Milliseconds()).Err()
}

// Run presents a token for the resource and, if it is admitted, runs the body of the script, in one atomic step. keys
// and args are for the body. keys need not include the resource, but on a cluster they must be in its slot.
//
// Run returns the result of the body. If the body did not run since the token was rejected, the Err of the result is a
// [*StaleError] or an [ErrBadToken]. Run takes one round trip, and another one if the server does not know the script
// yet.
func (r *Redis) Run(
	ctx context.Context, script *Script, resource string, token uint64, keys []string, args ...any,
) *redis.Cmd {
	guard, err := r.Key(resource)
	if err = errors.Join(validateContext(ctx), err, validateToken(token)); err != nil {
		return failed(ctx, err)
	}
	keys = append(keys[:len(keys):len(keys)], guard)
	args = append(args[:len(args):len(args)], FormatToken(token), r.keep.Milliseconds())
	reply := script.guarded.Run(ctx, r.client, keys, args...)
	if err := FromRedis(resource, token, reply.Err()); err != nil {
		reply.SetErr(err)
	}
	return reply
}

func failed(ctx context.Context, err error) *redis.Cmd {
	reply := redis.NewCmd(ctx)
	reply.SetErr(err)
	return reply
}

// Forget removes the newest token of a resource, so that the next token is admitted, whatever it is. Call it when the
// resource is gone for good, and no old holder of its lock can still access it.
func (r *Redis) Forget(ctx context.Context, resource string) error {
	key, err := r.Key(resource)
	if err := errors.Join(validateContext(ctx), err); err != nil {
		return err
	}
	if err := r.client.Del(ctx, key).Err(); err != nil {
		return fmt.Errorf("fence: %q: deleting the stored token: %w", resource, err)
	}
	return nil
}

// Key returns the guard key of a resource, which has its newest token as decimal text.
func (r *Redis) Key(resource string) (string, error) { return guardKey(resource) }

const guardPrefix = "redlock:fence:"

// guardKey returns a key in the same slot as the resource. A cluster hashes the part of a key between the first { and
// the next }, or the whole key if there is no such part or it is empty.
func guardKey(resource string) (string, error) {
	if err := validateResource(resource); err != nil {
		return "", err
	}
	if _, after, found := strings.Cut(resource, "{"); found {
		if tag, _, closed := strings.Cut(after, "}"); closed && tag != "" {
			return guardPrefix + "{" + tag + "}:" + resource, nil
		}
	}
	if strings.Contains(resource, "}") {
		return "", fmt.Errorf("fence: resource %.64q has a } but no hash tag, so its guard key cannot be in the same slot: "+
			"rename it, or add a hash tag in braces", resource)
	}
	return guardPrefix + "{" + resource + "}", nil
}
