package fakeredis_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestRefuse_AppliesRuleToCommandsAndInsideScripts(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		client := redis.NewClient(l.Options())
		defer settle()
		defer func() { testkit.Must(t, client.Close()) }()
		s.Refuse(func(c fakeredis.Command) string {
			if c.NeedsMemory() {
				return "OOM command not allowed"
			}
			return ""
		})
		for _, c := range []struct {
			command []any
			want    string // the key's value afterwards; empty if the command is refused
		}{
			{[]any{"SET", "k", "plain"}, ""},
			{[]any{"EVAL", "return redis.call('SET', 'k', 'first write')", 0}, ""},
			{[]any{"EVAL", "redis.call('DEL', 'k') return redis.call('SET', 'k', 'second write')", 0}, "second write"},
			{[]any{"SET", "k", "after a script"}, ""},
		} {
			s.Wipe()
			if err := client.Do(t.Context(), c.command...).Err(); (err != nil) != (c.want == "") {
				t.Errorf("%v returned %v", c.command, err)
			}
			wantValue(t, s, "k", c.want)
		}
		s.Refuse(nil)
		testkit.Must(t, client.Set(t.Context(), "k", "v", 0).Err())
	})
}
