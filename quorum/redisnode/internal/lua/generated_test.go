package lua

import (
	"os"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
)

// generated maps each generated file to the prefix of the library's keys in it.
var generated = map[string]string{
	"generated/batch.lua":         "redlock:",
	"generated/batch_cluster.lua": "redlock:{locks}:",
}

// The test reads the Lua sources from disk instead of using the embedded copies. Mutation testing changes only the embedded
// copies. If this test used them, it would fail for every Lua mutant, and hide whether any test of behavior catches the
// mutant.
func TestGeneratedScripts_AreCurrent(t *testing.T) {
	folder := os.DirFS(".")
	for file, prefix := range generated {
		want, err := assemble(folder, partsIn(folder), prefix)
		if err != nil {
			t.Fatal(err)
		}
		doctest.Golden(t, file, want)
	}
}

// The script for any Cluster hash tag differs from the generated files only in its key prefix. A line number in a script
// error therefore matches the generated files, whichever tag is in use.
func TestBatch_TagChangesOnlyTheNamesOfKeys(t *testing.T) {
	const prefix = "redlock:{another.tag}:"
	tagged := Batch(prefix).Source
	if strings.ReplaceAll(tagged, prefix, "redlock:") != Batch("redlock:").Source {
		t.Errorf("the script with a tag differs in more than the prefix %q:\n%s", prefix, tagged)
	}
	// Pub/Sub channels belong to no hash slot, so their names have no hash tag. Remove them before checking the keys.
	keys := strings.NewReplacer("redlock:freed:", "", "redlock:taken:", "").Replace(tagged)
	if !strings.Contains(keys, "'"+prefix+"meta'") || strings.Count(keys, "redlock:") != strings.Count(keys, prefix) {
		t.Errorf("the script has keys without the prefix %q:\n%s", prefix, tagged)
	}
}
