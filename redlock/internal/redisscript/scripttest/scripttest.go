// Package scripttest checks which keys Lua scripts touch, and what they leave behind when they fail.
package scripttest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"
)

// AllOrNothing checks that a call of a script writes nothing if it returns an error. For each command that the script runs,
// it repeats the call as a Redis user who is denied only that command. It also checks the call with [OnlyDeclaredKeys],
// and that it succeeds without redis.acl_check_cmd, as on a server before Redis 7.
//
// admin is a client of a server that only this test uses; before each call the server is flushed, and prepare fills it.
func AllOrNothing(t *testing.T, admin *redis.Client, prepare func() error, call func(ctx context.Context, c *redis.Client) error) {
	t.Helper()
	ctx := t.Context()
	fill := func() {
		t.Helper()
		if err := admin.FlushAll(ctx).Err(); err != nil {
			t.Fatal(err)
		}
		if err := prepare(); err != nil {
			t.Fatal(err)
		}
	}
	fill()
	var used []string
	OnlyDeclaredKeys(t, admin, func() {
		if err := admin.ConfigResetStat(ctx).Err(); err != nil {
			t.Fatal(err)
		}
		if err := call(ctx, admin); err != nil {
			t.Fatalf("with all permissions: %v", err)
		}
		used = commands(t, admin)
	})
	fill()
	old := redis.NewClient(&redis.Options{Addr: admin.Options().Addr})
	old.AddHook(beforeRedis7{})
	if err := errors.Join(call(ctx, old), old.Close()); err != nil {
		t.Errorf("without redis.acl_check_cmd: %v", err)
	}
	for _, denied := range used {
		fill()
		user := []any{"ACL", "SETUSER", "guest", "reset", "on", "nopass", "~*", "+@all", "-" + denied}
		if err := admin.Do(ctx, user...).Err(); err != nil {
			t.Fatal(err)
		}
		_ = admin.Do(ctx, "ACL", "SETUSER", "guest", "allchannels").Err() // fails on Redis 6.0, which has no channel permissions
		guest := redis.NewClient(&redis.Options{Addr: admin.Options().Addr, Username: "guest", Password: "any"})
		before := contents(t, admin)
		err := call(ctx, guest)
		if after := contents(t, admin); err != nil && !maps.Equal(before, after) {
			t.Errorf("without %s it fails with %v, but the server had %q, and now has %q", denied, err, before, after)
		}
		if err := guest.Close(); err != nil {
			t.Error(err)
		}
	}
}

var statCalls = regexp.MustCompile(`cmdstat_([^:]+):calls=[1-9]`)

// commands returns the names of the commands that scripts have run since the last CONFIG RESETSTAT.
func commands(t *testing.T, admin *redis.Client) []string {
	t.Helper()
	info, err := admin.Info(t.Context(), "commandstats").Result()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, match := range statCalls.FindAllStringSubmatch(info, -1) {
		if name := match[1]; !slices.Contains([]string{"eval", "evalsha", "info", "config", "config|resetstat"}, name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		t.Fatal("the call runs no command, so this proves nothing")
	}
	return names
}

// contents returns the DUMP of every key on the server.
func contents(t *testing.T, admin *redis.Client) map[string]string {
	t.Helper()
	dump := make(map[string]string)
	for _, key := range admin.Keys(t.Context(), "*").Val() {
		dump[key] = fmt.Sprintf("%x", admin.Dump(t.Context(), key).Val())
	}
	return dump
}
