package cli

import "testing"

func TestCauses_GroupsNodesWithSameError(t *testing.T) {
	for name, tc := range map[string]struct {
		added [][2]string
		want  string
	}{
		"no causes":                  {[][2]string{{"a", ""}}, ""},
		"one node keeps its address": {[][2]string{{"a", "dial tcp 10.0.0.1:1: refused"}}, "a: dial tcp 10.0.0.1:1: refused\n"},
		"only the addresses differ": {
			[][2]string{{"a", "dial tcp 10.0.0.1:1: refused"}, {"b", "LOADING"}, {"c", "dial tcp [::1]:1: refused"}},
			"a, c: dial tcp: refused\nb: LOADING\n",
		},
		"a cause without a node": {[][2]string{{"", "slow"}, {"a", "slow"}, {"", "slow"}}, "slow\na: slow\nslow\n"},
	} {
		var c Causes
		for _, pair := range tc.added {
			c.Add(pair[0], pair[1])
		}
		if got := c.String(); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
