package godoc_test

import (
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

const module = "github.com/quorumlock/quorumlock"

// All paths in these tests are relative to the root of the repository.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		log.Fatal(err)
	}
	os.Exit(m.Run())
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	testkit.Must(t, err)
	return string(text)
}

// publicGoFiles returns the paths of the Go files in all directories that other modules can import.
func publicGoFiles(t *testing.T) (files []string) {
	t.Helper()
	err := filepath.WalkDir(".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if name := entry.Name(); entry.IsDir() && file != "." && (name == "internal" || name == "testdata" || name[0] == '.') {
			return fs.SkipDir
		}
		if filepath.Ext(file) == ".go" {
			files = append(files, filepath.ToSlash(file))
		}
		return nil
	})
	testkit.Must(t, err)
	return files
}

// within reports whether dir is root or lies below it.
func within(dir, root string) bool { return strings.HasPrefix(dir+"/", root+"/") }
