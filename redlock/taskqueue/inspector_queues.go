package taskqueue

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

// Queues returns the names of the queues on a server, sorted. It examines all keys with SCAN, a thousand at a time, so it
// takes a while on a server with many keys, but does not block other clients. [WithPrefix] selects queues with another
// prefix.
//
// On a Cluster or a Ring, Queues searches every shard. It returns a [*ConfigError] for a wrapper that gives no access to the
// shards, such as [redis.AutoPipeliner].
func Queues(ctx context.Context, client redis.UniversalClient, opts ...AdminOption) ([]string, error) {
	cfg := configOf(opts, AdminOption.applyAdmin)
	if err := configError(layer.CheckContext(ctx), redisscript.CheckClient(client), checkPrefix(cfg.prefix)); err != nil {
		return nil, err
	}
	found := foundQueues{prefix: cfg.prefix, names: make(map[string]bool)}
	ok, err := redisscript.ForEachServer(ctx, client, found.scan)
	if !ok {
		return nil, configError(fmt.Errorf("the client (%T) hides the shards of the Cluster or Ring client that it wraps, and Queues has to "+
			"search all of them: pass the *redis.ClusterClient or *redis.Ring itself", client))
	}
	if err != nil {
		return nil, commandError("search for", found.pattern(), err)
	}
	return slices.Sorted(maps.Keys(found.names)), nil
}

// Exists reports whether the queue exists on the server. A queue is created by its first task, consumer, leader or pause,
// and remains when all tasks are done. [Queues] lists the existing queues.
func (i *Inspector) Exists(ctx context.Context) (bool, error) {
	if err := configError(layer.CheckContext(ctx)); err != nil {
		return false, err
	}
	n, err := i.client.Exists(ctx, i.names.permanent()...).Result()
	if err != nil {
		return false, commandError("search for", i.names.tasks, err)
	}
	return n > 0, nil
}

// foundQueues collects the names of queues from the keys of several servers at once.
type foundQueues struct {
	prefix string
	mu     sync.Mutex
	names  map[string]bool
}

// keysPerStep is the COUNT argument of one SCAN or ZSCAN call.
const keysPerStep = 1000

func (f *foundQueues) scan(ctx context.Context, node redis.Cmdable) error {
	for cursor := uint64(0); ; {
		keys, next, err := node.Scan(ctx, cursor, f.pattern(), keysPerStep).Result()
		if err != nil {
			return err
		}
		f.add(keys)
		if cursor = next; cursor == 0 {
			return nil
		}
	}
}

// pattern returns a SCAN pattern that matches the permanent keys of all queues, by the first three letters of their
// suffixes. It excludes the keys of [Dedupe], which can be numerous: only the suffix "dedupe" has d as its third letter.
func (f *foundQueues) pattern() string { return globQuote(f.prefix) + "{*}:[cdfpt][aer][alnosu]*" }

func (f *foundQueues) add(keys []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, key := range keys {
		rest := strings.TrimPrefix(key, f.prefix+"{")
		name, _, _ := strings.Cut(rest, "}")
		if checkQueueName(name) == nil && slices.Contains(namesOf(f.prefix, name).permanent(), key) {
			f.names[name] = true
		}
	}
}

// permanent returns the keys that do not expire. A queue exists if one of them does.
func (n names) permanent() []string {
	return []string{n.tasks, n.dead, n.delayed, n.fence, n.cron, n.paused}
}

// globQuote returns a pattern that matches only the text itself.
func globQuote(text string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`).Replace(text)
}
