package wire

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
)

// The documented Redis user of a Cluster may access redlock:{tag}:*, but under {tag}: only its own lock names.
func TestKeyspace_ProbeKeyIsAmongOwnKeys(t *testing.T) {
	for tag, want := range map[string]string{"": "$13\r\nredlock:probe\r\n", "locks": "$21\r\nredlock:{locks}:probe\r\n"} {
		e := Encoder{Keys: TaggedKeyspace(tag)}
		if e.key(quorum.ProbeKey); string(e.out) != want {
			t.Errorf("with the tag %q, the probe key is encoded as %q, want %q", tag, e.out, want)
		}
	}
}
