package plurality_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/plurality"
)

// A reply is a value and a node's number. The value "-" does not count.
func TestOf_ReturnsFirstReplyWithMostCommonValue(t *testing.T) {
	for _, tc := range []struct {
		replies, first string
		count          int
	}{
		{"", "", 0},
		{"-1 -2", "", 0},
		{"-1 -2 a3", "a3", 1},
		{"a1 b2 b3", "b2", 2},
		{"a1 b2 b3 a4", "a1", 2},
		{"b1 a2 -3 a4 a5", "a2", 3},
	} {
		first, count := plurality.Of(strings.Fields(tc.replies), func(r string) (byte, bool) { return r[0], r[0] != '-' })
		if first != tc.first || count != tc.count {
			t.Errorf("Of(%q) = %q, %d; want %q, %d", tc.replies, first, count, tc.first, tc.count)
		}
	}
}
