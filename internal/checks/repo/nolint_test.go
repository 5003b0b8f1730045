package repo_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// golangci-lint reports a useless nolint directive only if the named linter is enabled, so this test finds directives for
// disabled linters.
func TestNolint_NamesOnlyEnabledLinters(t *testing.T) {
	t.Chdir(root)
	config, err := os.ReadFile(".golangci.yaml")
	if err != nil {
		t.Fatal(err)
	}
	_, linters, _ := strings.Cut(string(config), "\nlinters:")
	linters, _, _ = strings.Cut(linters, "\n  settings:")
	enabled := make(map[string]bool)
	for _, item := range regexp.MustCompile(`(?m)^ +- (\w+)`).FindAllStringSubmatch(linters, -1) {
		enabled[item[1]] = true
	}

	directive := regexp.MustCompile(`//nolint:([\w,]+)`)
	err = filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		source, err := os.ReadFile(path)
		for _, found := range directive.FindAllSubmatch(source, -1) {
			for linter := range strings.SplitSeq(string(found[1]), ",") {
				if !enabled[linter] {
					t.Errorf("%s has a nolint directive for %s, which .golangci.yaml does not enable", path, linter)
				}
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
