package testenv_test

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Each case runs go test on testdata/sample several times, while the program that the sample needs is installed and
// upgraded in folders that stay on the PATH.
func TestCachedResult_IsReusedOnlyWithSameProgram(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the programs of this test are shell scripts")
	}
	for name, tc := range map[string]struct{ run, reason string }{
		"a test needs the program":   {"TestNeedsProgram", "this test needs sample-program"},
		"TestMain needs the program": {"Example", "the examples need sample-program"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first, second, log := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "skips")
			run := tc.run + "|" + rand.Text() // another process that runs this test must not replace the entry in the cache
			versions := "old"
			goTest := func(when string, wantCached, wantSkip bool) {
				t.Helper()
				testkit.Must(t, os.WriteFile(log, nil, 0o600))
				cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-run", run, "./testdata/sample")
				cmd.Env = append(os.Environ(), "CI=", "TEST_SKIP_LOG="+log, "PATH="+first+":"+second+":"+os.Getenv("PATH"),
					"TEST_PROGRAM_VERSIONS="+versions)
				out, err := cmd.CombinedOutput()
				if err != nil || strings.Contains(string(out), "(cached)") != wantCached {
					t.Errorf("%s: go test printed %q with the error %v, want cached = %v", when, out, err, wantCached)
				}
				if skips, _ := os.ReadFile(log); strings.Contains(string(skips), tc.reason) != wantSkip {
					t.Errorf("%s: the log of skips is %q, want a skip = %v", when, skips, wantSkip)
				}
			}
			install := func(dir string, built time.Time) {
				t.Helper()
				path := filepath.Join(dir, "sample-program")
				testkit.Must(t, os.WriteFile(path, []byte("#!/bin/sh\n"), 0o700))
				testkit.Must(t, os.Chtimes(path, built, built))
			}
			goTest("without the program", false, true)
			goTest("again without the program", false, true)
			install(second, time.Unix(1e9, 0))
			goTest("after the installation", false, false)
			goTest("with the same program", true, false)
			install(second, time.Unix(2e9, 0))
			goTest("after an upgrade in place", false, false)
			install(first, time.Unix(2e9, 0))
			goTest("with another program earlier on the PATH", false, false)
			versions = "new"
			goTest("after the program has begun to start another version", false, false)
		})
	}
}
