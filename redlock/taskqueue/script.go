package taskqueue

import (
	"context"
	"embed"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

//go:embed *.lua
var sources embed.FS

// script returns the script in the file NAME.lua. heads names the files that come before it: what it shares with others.
func script(heads, name string) redisscript.Script {
	var parts []string
	for _, file := range append(strings.Fields(heads), name) {
		source, err := sources.ReadFile(file + ".lua")
		if err != nil {
			panic(err)
		}
		parts = append(parts, string(source))
	}
	return redisscript.New(name, parts...)
}

// Heads that several scripts share, in the order in which they depend on each other.
const (
	basics = " entry pack ids "
	add    = basics + "index unique store turns "
	move   = add + "advance "
)

var (
	finishScript  = script("own"+move, "finish")
	failScript    = script("own"+move+"delay", "fail")
	extendScript  = script("own"+basics+"canceled", "extend")
	releaseScript = script("own"+move+"delay", "release")
	skipScript    = script("own"+move, "skip")
	confirmScript = script("own"+move+"canceled", "confirm")
	reclaimScript = script(move+"canceled", "reclaim")
	takeScript    = script("pack", "take")
	dropScript    = script("", "drop")
	searchScript  = script("", "search")
	stateScript   = script("pack", "state")
	oldestScript  = script(basics, "oldest")

	sweepScript    = script(move, "sweep")
	staleScript    = script(add, "stale")
	relocateScript = script(add+"scan", "relocate")

	publishScript     = script(add, "publish")
	publishManyScript = script(add, "publish_many")

	promoteScript   = script("fence"+move, "promote")
	redelayScript   = script("fence"+move, "redelay")
	schedulesScript = script("fence pack", "schedules")
	cronScript      = script("fence pack", "cron")
	trimScript      = script("fence ids", "trim")
	requeueScript   = script("fence"+move, "requeue")
	purgeScript     = script("fence", "purge")
	cancelScript    = script("fence"+move+"canceled scan", "cancel")
	groupScript     = script("fence", "group")
	pauseScript     = script("fence", "pause")
)

// run runs a call. If the script meets a task that is in the queue's index, run repeats the call with the keys for that; see
// index.lua.
func run(ctx context.Context, client redis.UniversalClient, c redisscript.Call) (any, error) {
	raw, err := redisscript.Run(ctx, client, c)
	if lacksIndex(err) {
		raw, err = redisscript.Run(ctx, client, withIndex(c))
	}
	return raw, callError(c, err)
}

// lacksIndex reports whether a script has refused a call because it did not declare the keys of the index.
func lacksIndex(err error) bool {
	return isServerError(err) && strings.Contains(err.Error(), "NOINDEX")
}

// withIndex returns the call with the keys that index.lua needs for the first stream of a queue among the call's keys.
func withIndex(c redisscript.Call) redisscript.Call {
	for _, key := range c.Keys {
		if queue, ok := strings.CutSuffix(key, "}:tasks"); ok {
			c.Keys = append(slices.Clip(c.Keys), queue+"}:delayed", queue+"}:turns")
			break
		}
	}
	return c
}

// callError wraps the error of a call, if it is not nil; see commandError.
func callError(c redisscript.Call, err error) error {
	if err == nil {
		return nil
	}
	return commandError(c.Script.Name, c.Keys[0], err)
}

// commandError wraps the error of a command on a key. It includes [ErrUnknown] if the command may have been carried
// out.
func commandError(what, key string, err error) error {
	switch {
	case redis.HasErrorPrefix(err, "CROSSSLOT"):
		return configError(fmt.Errorf("%s: not all keys are on the node of %.64q: they need the same hash tag: %w", what, key, err))
	case redisscript.MayHaveRun(err):
		return fmt.Errorf("%w: %s %.64q: %w", ErrUnknown, what, key, err)
	}
	return fmt.Errorf("taskqueue: %s %.64q: %w", what, key, err)
}
