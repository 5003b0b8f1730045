package sample

import (
	"flag"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

const program = "sample-program"

// TestMain provides the program for the examples, as quorumtest.WithExampleServers does.
func TestMain(m *testing.M) {
	flag.Parse()
	if strings.Contains(flag.Lookup("test.run").Value.String(), "Example") {
		if _, err := exec.LookPath(program); err != nil {
			testenv.NoteSkip("the examples need " + program)
		}
		defer testenv.NoteProgram(program)
	}
	m.Run()
}

func TestNeedsProgram(t *testing.T) { testkit.NeedProgram(t, program) }
