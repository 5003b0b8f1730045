package cli

import "testing"

func TestRedact_MasksPasswordsInURLs(t *testing.T) {
	for text, want := range map[string]string{
		"redis://u:secret@h:1 failed":                           "redis://***@h:1 failed",
		"write " + URLExample:                                   "write " + URLExample,
		`"redis+sentinel://s?password=secret&replicas=1"`:       `"redis+sentinel://s?password=***&replicas=1"`,
		"redis+sentinel://s?password=se;c,r'et; see --help":     "redis+sentinel://s?password=***; see --help",
		"redis+sentinel://:secret@s?password=a@secret&tag=t":    "redis+sentinel://***&tag=t",
		"node {a}@h:1: write rediss://; node {b}@h:1: the same": "node {a}@h:1: write rediss://; node {b}@h:1: the same",
		"node m@h:1: redis://:secret@h:2":                       "node m@h:1: redis://***@h:2",
	} {
		if got := Redact(text); got != want {
			t.Errorf("Redact(%q) = %q, want %q", text, got, want)
		}
	}
}
