package stampede

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestNamesOf_AllKeysShareOneHashTag(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.StringOfN(rapid.SampledFrom([]rune("ab{}:")), 1, 8, -1).Draw(t, "key")
		if checkKey(key) != nil {
			t.Skip()
		}
		n := namesOf(DefaultPrefix, key)
		for _, other := range []string{n.claim, n.failed, n.channel} {
			if hashTag(other) != hashTag(n.value) {
				t.Fatalf("%q and %q are in different slots", other, n.value)
			}
		}
	})
}

// hashTag returns the part of a key that determines its Cluster slot: the text between the first { and the next }, or the
// whole key if there is no such text.
func hashTag(key string) string {
	_, rest, opened := strings.Cut(key, "{")
	tag, _, closed := strings.Cut(rest, "}")
	if !opened || !closed || tag == "" {
		return key
	}
	return tag
}
