// Package checkouttest creates small git checkouts for the tests of the project's checks.
package checkouttest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Files maps paths to contents. An empty content deletes the file.
type Files map[string]string

// New returns the folder of a new repository whose branch main has one commit with the files.
func New(t *testing.T, files Files) string {
	t.Helper()
	testkit.NeedProgram(t, "git")
	dir := t.TempDir()
	Git(t, dir, "init", "--initial-branch=main")
	Commit(t, dir, files)
	return dir
}

// Write changes files in the working tree. It makes scripts executable.
func Write(t *testing.T, dir string, files Files) {
	t.Helper()
	for name, content := range files {
		path, mode := filepath.Join(dir, name), os.FileMode(0o600)
		if content == "" {
			testkit.Must(t, os.Remove(path))
			continue
		}
		if strings.HasPrefix(content, "#!") {
			mode = 0o700
		}
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, []byte(content), mode))
	}
}

// Commit changes files, and commits the whole working tree.
func Commit(t *testing.T, dir string, files Files) {
	t.Helper()
	Write(t, dir, files)
	Git(t, dir, "add", "--all")
	Git(t, dir, "commit", "--allow-empty", "--message=change")
}

// Git runs git without the user's settings, and returns its trimmed output.
func Git(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("git %q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}
