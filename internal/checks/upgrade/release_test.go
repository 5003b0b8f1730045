package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// release is the commit of the last release. Programs written for it must keep working, and its clients must be able to
// share servers with current ones.
const release = "444c48a731e4"

// releaseData is the folder with the data that the release stored on servers; see recorded_test.go. The other folders in
// testdata belong to earlier releases.
const releaseData = "testdata/" + release

// root is the folder of the project.
const root = "../../.."

// releasedClient returns the path of this program, built with a released commit and without the omitted files. It is built
// once for this checkout.
func releasedClient(t *testing.T, commit string, omitted ...string) string {
	t.Helper()
	sources, sum := make(map[string][]byte), sha256.New()
	for _, file := range glob(t, "*.go") {
		if !strings.HasSuffix(file, "_test.go") && !slices.Contains(omitted, file) {
			sources[file] = read(t, file)
			_, _ = fmt.Fprintf(sum, "%s %d %s", file, len(sources[file]), sources[file])
		}
	}
	tools, err := filepath.Abs(filepath.Join(root, ".bin"))
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(tools, fmt.Sprintf("client-%s-%x", commit, sum.Sum(nil)[:6]))
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	for _, old := range glob(t, filepath.Join(tools, "client-"+commit+"-????????????")) {
		_ = os.Remove(old) // built from other sources
	}
	tree := releasedTree(t, commit)
	for file, text := range sources {
		write(t, filepath.Join(tree, "internal", "checks", "upgrade", file), text)
	}
	if err := os.MkdirAll(tools, 0o755); err != nil {
		t.Fatal(err)
	}
	unfinished := fmt.Sprint(binary, ".", os.Getpid()) // another test may build it at the same time
	// With -trimpath, the build cache does not depend on the temporary folder, so a release is compiled once per machine.
	run(t, tree, nil, "go", "build", "-trimpath", "-race=false", "-o", unfinished, "./internal/checks/upgrade")
	if err := os.Rename(unfinished, binary); err != nil {
		t.Fatal(err)
	}
	return binary
}

// releasedTree returns a folder with the files of a released commit. If the Git history lacks the commit, the test is
// skipped, or fails in CI.
func releasedTree(t *testing.T, commit string) string {
	t.Helper()
	if err := exec.Command("git", "-C", root, "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		testkit.SkipOutsideCI(t, "the history lacks the release %s (%v): fetch it with git fetch --unshallow", commit, err)
	}
	tree := t.TempDir()
	index := []string{"GIT_INDEX_FILE=" + filepath.Join(t.TempDir(), "index")}
	run(t, root, index, "git", "read-tree", commit)
	run(t, root, index, "git", "checkout-index", "--all", "--prefix="+tree+"/")
	return tree
}

// run runs a command with GOWORK=off, because the release has no workspace, and returns its output.
func run(t *testing.T, folder string, environ []string, name string, args ...string) []byte {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env = folder, append(append(os.Environ(), "GOWORK=off"), environ...)
	var says bytes.Buffer
	cmd.Stderr = &says
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, &says)
	}
	return out
}

func glob(t *testing.T, pattern string) []string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func write(t *testing.T, path string, text []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}
