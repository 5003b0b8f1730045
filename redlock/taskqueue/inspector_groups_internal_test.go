package taskqueue

import (
	"slices"
	"testing"
)

func TestParseGroups_ReadsAllXINFOReplyFormats(t *testing.T) {
	list := func(lag ...any) []any {
		return append([]any{"name", "workers", "consumers", int64(2), "pending", int64(3), "last-delivered-id", "1-1"}, lag...)
	}
	tests := map[string]struct {
		reply  any
		unread int64
	}{
		"before Redis 7 there is no lag": {list(), -1},
		"lag is unknown":                 {list("entries-read", nil, "lag", nil), -1},
		"lag is known":                   {list("entries-read", int64(1), "lag", int64(4)), 4},
		"RESP3 map": {
			map[any]any{"name": "workers", "consumers": int64(2), "pending": int64(3), "lag": int64(0)}, 0,
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			want := []GroupStats{{Name: "workers", Consumers: 2, Pending: 3, Unread: tc.unread}}
			if got, err := parseGroups([]any{tc.reply}); err != nil || !slices.Equal(got, want) {
				t.Errorf("got %+v, %v, want %+v", got, err, want)
			}
		})
	}
	for _, broken := range []any{nil, "text", []any{"text"}, []any{[]any{"name", "workers"}}} {
		if got, err := parseGroups(broken); err == nil {
			t.Errorf("reply %v gives %+v, want an error", broken, got)
		}
	}
}
