package taskqueue_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// Redis 7 keeps counting entries that were deleted before the group had read them.
func TestStats_UnreadIsRightOrUnknown(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		groups                []string
		canceled, read, added int
		countable             bool
	}{
		"all are canceled":                   {[]string{"a"}, 15, 0, 0, true},
		"more are added":                     {[]string{"a"}, 15, 0, 7, true},
		"a long backlog":                     {[]string{"a"}, 15, 5, 600, true},
		"two groups, one has read all":       {[]string{"a", "b"}, 15, 600, 0, true},
		"two groups, one is in the middle":   {[]string{"a", "b"}, 15, 300, 300, false},
		"two groups, and nothing is deleted": {[]string{"a", "b"}, 0, 300, 300, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, ctx := newClient(t), t.Context()
			createGroups(t, c, tc.groups...)
			add := func(n int) []string {
				ids, err := producer(t, c).PublishMany(ctx, make([]string, n))
				testkit.Must(t, err)
				return ids
			}
			read := func(group string, n int) {
				if n > 0 {
					entries, err := newQueue(t, c).Consume(ctx, taskqueue.ConsumeArgs{Stream: tasksKey, Group: group, Consumer: "one", Count: int64(n)})
					testkit.Must(t, err)
					for _, e := range entries {
						testkit.Must(t, newQueue(t, c).Finish(ctx, e.Attempt))
					}
				}
			}
			first := add(5)
			for _, group := range tc.groups {
				read(group, len(first))
			}
			if tc.canceled > 0 {
				testkit.Must(t, c.XDel(ctx, tasksKey, first...).Err())
				for _, id := range add(tc.canceled) {
					_, err := inspector(t, c).Cancel(ctx, id)
					testkit.Must(t, err)
				}
			}
			add(tc.read + tc.added)
			read("a", tc.read)

			var always atomic.Bool
			always.Store(true)
			readOnly := faulty(t, c, &always, func(cmd redis.Cmder) error {
				if strings.HasPrefix(cmd.Name(), "eval") {
					return errors.New("NOPERM")
				}
				return nil
			})
			for user, c := range map[string]*redis.Client{"the queue's user": c, "a read-only user": readOnly} {
				mustKnow := tc.countable && c != readOnly || tc.canceled == 0 && c.XInfoStream(ctx, tasksKey).Val().EntriesAdded > 0
				if got := stats(t, c).Groups[0].Unread; got != int64(tc.added) && (got != -1 || mustKnow) {
					t.Errorf("for %s Unread is %d, want %d", user, got, tc.added)
				}
			}
		})
	}
}
