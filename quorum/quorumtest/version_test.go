package quorumtest

import "testing"

func TestParseVersion_RecognizesVersionsOlderThanGivenOne(t *testing.T) {
	for text, old := range map[string]bool{
		"Redis server v=6.0.16 sha=00000000:0 malloc=jemalloc-5.2.1 bits=64": true,
		"Redis server v=5.0.14 sha=00000000:0":                               true,
		"Redis server v=6.2.0 sha=00000000:0":                                false,
		"Redis server v=7.0.15 sha=00000000:0":                               false,
		"Redis server v=10.0.0 sha=00000000:0":                               false,
		"Valkey server v=8.1.1 sha=00000000:0":                               false,
		"":                                                                   false,
	} {
		if got := parseVersion(text).olderThan(6, 2); got != old {
			t.Errorf("%q is older than 6.2: %v, want %v", text, got, old)
		}
	}
}
