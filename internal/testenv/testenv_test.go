package testenv_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestSkipf_RecordsFirstLineOfEachReason(t *testing.T) {
	log := filepath.Join(t.TempDir(), "skips")
	testkit.Must(t, os.WriteFile(log, nil, 0o600))
	t.Setenv("TEST_SKIP_LOG", log)
	for _, program := range []string{"zsh", "fish"} {
		t.Run(program, func(t *testing.T) { testenv.Skipf(t, "this test needs %s\nand details follow", program) })
	}
	const want = "this test needs zsh\nthis test needs fish\n"
	if got, err := os.ReadFile(log); string(got) != want {
		t.Errorf("the log has %q (error %v), want %q", got, err, want)
	}
}
