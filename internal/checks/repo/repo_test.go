// Package repo_test checks the repository as a whole: its layers, its modules, and the pages of its manual. Each test changes to
// the root folder, so that the paths in its messages start there.
package repo_test

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

const (
	module = "github.com/quorumlock/quorumlock"

	// root is relative to this package, and testdata is relative to root.
	root     = "../../.."
	testdata = "internal/checks/repo/testdata"
)

// walkFiles calls visit with the slash-separated path of every file below root, except in folders
// that the go command skips too.
func walkFiles(t *testing.T, root string, visit func(file string)) {
	t.Helper()
	err := filepath.WalkDir(root, func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !entry.IsDir():
			visit(filepath.ToSlash(file))
		case file != root && (strings.HasPrefix(entry.Name(), ".") || strings.HasPrefix(entry.Name(), "_") || entry.Name() == "testdata"):
			return filepath.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
