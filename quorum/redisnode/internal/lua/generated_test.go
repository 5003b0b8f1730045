package lua

import (
	"flag"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the files in the folder generated")

// generated maps each generated file to the prefix of the library's keys in it.
var generated = map[string]string{
	"generated/batch.lua":         "redlock:",
	"generated/batch_cluster.lua": "redlock:{locks}:",
}

// The parts are read from disk instead of from the embedded files. A mutant changes only the embedded files, and must be
// caught by a test of behavior, not by this test.
func TestGeneratedScripts_AreCurrent(t *testing.T) {
	folder := os.DirFS(".")
	for file, prefix := range generated {
		want, err := assemble(folder, partsIn(folder), prefix)
		if err == nil && *update {
			err = os.WriteFile(file, []byte(want), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s is missing or stale (read error: %v): run make golden", file, err)
		}
	}
}

// The line numbers of the generated files hold for every hash tag.
func TestBatch_TagChangesOnlyTheNamesOfKeys(t *testing.T) {
	const prefix = "redlock:{another.tag}:"
	tagged := Batch(prefix).Source
	if strings.ReplaceAll(tagged, prefix, "redlock:") != Batch("redlock:").Source {
		t.Errorf("the script with a tag differs in more than the prefix %q:\n%s", prefix, tagged)
	}
	// Channels belong to no slot, so their names have no tag.
	keys := strings.NewReplacer("redlock:freed:", "", "redlock:taken:", "").Replace(tagged)
	if !strings.Contains(keys, "'"+prefix+"meta'") || strings.Count(keys, "redlock:") != strings.Count(keys, prefix) {
		t.Errorf("the script has keys without the prefix %q:\n%s", prefix, tagged)
	}
}
