package connect

import (
	"testing"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestGuardFlag_AcceptsValuesFromEnvFiles(t *testing.T) {
	for value, valid := range map[string]bool{"strict\r": true, `"strict"`: true, "'strict' \r": true, "stricter": false} {
		t.Setenv("REDLOCK_GUARD", value)
		var flags struct{ GuardFlag }
		parser, err := kong.New(&flags)
		testkit.Must(t, err)
		if _, err := parser.Parse(nil); (err == nil) != valid || valid && flags.Guard != "strict" {
			t.Errorf("REDLOCK_GUARD=%q gives %q, %v; want it to be accepted as strict: %t", value, flags.Guard, err, valid)
		}
	}
}
