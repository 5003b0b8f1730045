package scripttest

import (
	"slices"
	"testing"
)

func TestParseMonitored_SplitsQuotedArguments(t *testing.T) {
	for command, want := range map[string][]string{
		`"GET" "key"`:                            {"GET", "key"},
		`"SET" "" "a \" \"" "\\"`:                {"SET", "", `a \" \"`, `\\`},
		`"eval" "-- an "id" of a key" "1" "key"`: {"eval", `-- an "id" of a key`, "1", "key"}, // from Valkey 8.1.1
	} {
		if source, words := ParseMonitored("+1.5 [0 lua] " + command + "\r\n"); source != "+1.5 [0 lua] " || !slices.Equal(words, want) {
			t.Errorf("%s: got the source %q and the words %q, want the words %q", command, source, words, want)
		}
	}
}
