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

// TestMain skips examples as quorumtest.WithExampleServers does, before the test binary begins to log its inputs.
func TestMain(m *testing.M) {
	flag.Parse()
	if _, err := exec.LookPath(program); err != nil && strings.Contains(flag.Lookup("test.run").Value.String(), "Example") {
		testenv.NoteSkip("the examples need " + program)
	}
	m.Run()
}

func TestNeedsProgram(t *testing.T) { testkit.NeedProgram(t, program) }

func TestFindsProgram(t *testing.T) { t.Log(testenv.LookPath(program)) }
