package atomic_test

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript/scripttest"
)

// repeatable returns one call of each recipe, with arguments that let the call be repeated without an error. With each
// call, it lists the Redis commands that the script runs when the call is repeated.
func repeatable() map[string]struct {
	call     call
	commands []string
} {
	return map[string]struct {
		call     call
		commands []string
	}{
		"increment":   {increment("c", 9), []string{"type", "get", "incr"}},
		"push unique": {push("l", "a"), []string{"type", "lpos"}},
		"hit":         {hit("h", 9, time.Hour), []string{"type", "get", "incr", "pttl"}},
		"reserve":     {reserve(shoes("o1", 1)), []string{"type", "get", "hget"}},
	}
}

// If the server has lost its script cache, as after a restart or a failover, the scripts are sent again.
func TestScripts_AreResentAfterScriptFlush(t *testing.T) {
	t.Parallel()
	r, plain := onServer(t)
	testkit.Must(t, plain.Set(t.Context(), "{shoe}:stock", 5, 0).Err())
	for range 3 {
		testkit.Must(t, plain.ScriptFlush(t.Context()).Err())
		for name, tc := range repeatable() {
			for range 2 {
				if _, err := tc.call(t.Context(), r); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
	}
	want := map[string]string{
		"c": "6", "l": "[a]", "h": "6", "{shoe}:stock": "4", "{shoe}:orders": "[o1]", "{shoe}:stock:reserved": "map[o1:1]",
	}
	if got := contents(t, plain); !maps.Equal(got, want) {
		t.Errorf("the server has %q, want %q", got, want)
	}
}

var statCalls = regexp.MustCompile(`cmdstat_([^:]+):calls=(\d+)`)

// commandStats returns how often the server ran each command since the last CONFIG RESETSTAT, including commands in
// scripts, but without INFO and CONFIG.
func commandStats(t *testing.T, plain *redis.Client) map[string]string {
	t.Helper()
	info, err := plain.Info(t.Context(), "commandstats").Result()
	testkit.Must(t, err)
	stats := make(map[string]string)
	for _, match := range statCalls.FindAllStringSubmatch(info, -1) {
		if name := match[1]; name != "info" && !strings.HasPrefix(name, "config") {
			stats[name] = match[2]
		}
	}
	return stats
}

// If the server has the script, an operation is a single EVALSHA.
func TestRecipes_SendOneEvalshaPerCall(t *testing.T) {
	t.Parallel()
	r, plain := onServer(t)
	testkit.Must(t, plain.Set(t.Context(), "{shoe}:stock", 5, 0).Err())
	for name, tc := range repeatable() {
		t.Run(name, func(t *testing.T) {
			_, err := tc.call(t.Context(), r)
			testkit.Must(t, err)
			testkit.Must(t, plain.ConfigResetStat(t.Context()).Err())
			_, err = tc.call(t.Context(), r)
			testkit.Must(t, err)
			want := map[string]string{"evalsha": "1"}
			for _, name := range tc.commands {
				want[name] = "1"
			}
			if name == "reserve" {
				want["type"] = "3" // Reserve checks the type of three keys
			}
			if got := commandStats(t, plain); !maps.Equal(got, want) {
				t.Errorf("the server ran %v, want %v", got, want)
			}
		})
	}
}

// The permissions listed in the documentation of New are sufficient.
func TestACL_DocumentedPermissionsAreSufficient(t *testing.T) {
	t.Parallel()
	addr := quorumtest.RedisServer(t).Addr()
	plain := client(t, &redis.Options{Addr: addr})
	testkit.Must(t, plain.Set(t.Context(), "{shoe}:stock", 5, 0).Err())
	rights := map[string]string{
		"increment":   "+get +incr",
		"push unique": "+lpos +rpush",
		"hit":         "+get +incr +pttl +pexpire",
		"reserve":     "+get +hget +decrby +lpush +hset",
	}
	for name, call := range allRecipes() {
		t.Run(name, func(t *testing.T) {
			user := strings.ReplaceAll(name, " ", "-")
			rules := command(fmt.Sprintf("%s on >secret ~* resetchannels -@all +eval +evalsha +type %s", user, rights[name]))
			testkit.Must(t, plain.Do(t.Context(), quorumtest.SetUser(rules...)...).Err())
			c := client(t, &redis.Options{Addr: addr, Username: user, Password: "secret", DisableIdentity: true})
			if _, err := call(t.Context(), recipes(t, c)); err != nil {
				t.Error(err)
			}
		})
	}
}

// If the ACL denies one of a script's commands, the call fails and has written nothing. The test also checks that no script
// accesses an undeclared key.
func TestScripts_WriteNothingWhenACommandIsDenied(t *testing.T) {
	t.Parallel()
	admin := client(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	var tested []string
	for name, call := range allRecipes() {
		tested = append(tested, strings.ReplaceAll(name, " ", "_"))
		t.Run(name, func(t *testing.T) {
			// Before Redis 7, a denied command can leave these two recipes half done, as documented.
			if name == "hit" || name == "reserve" {
				quorumtest.NeedsRedis(t, 7, 0, "scripts that can ask for permissions")
			}
			stock := func() error { return admin.Set(t.Context(), "{shoe}:stock", 5, 0).Err() }
			scripttest.AllOrNothing(t, admin, stock, func(ctx context.Context, c *redis.Client) error {
				_, err := call(ctx, recipes(t, c))
				return err
			})
		})
	}
	scripttest.CoversAll(t, ".", tested)
}

// The comment at the top of each script documents its arguments and replies.
func TestScripts_DocumentKeysArgumentsAndReplies(t *testing.T) {
	for name, source := range scripts(t) {
		if name == "number.lua" { // a library that other scripts include
			continue
		}
		head, _, _ := strings.Cut(source, "\nlocal ")
		for _, part := range []string{"-- " + name + ": ", "KEYS[1]", "ARGV[1]", "Returns {1", "etry-safe"} {
			if !strings.Contains(head, part) {
				t.Errorf("the head of %s does not say %q", name, part)
			}
		}
	}
}
