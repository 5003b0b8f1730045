package serve

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A file is reloaded when its content has changed, no matter whether it was overwritten, renamed or reached through a new
// symbolic link. The reload waits until two checks see the same content, because the file may be only partly written.
func TestFileSet_ReloadsOnceAfterContentChanges(t *testing.T) {
	write := func(t *testing.T, file, text string) {
		t.Helper()
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	tests := map[string]struct {
		change func(t *testing.T, folder, file string)
		loads  int
	}{
		"unchanged":            {func(*testing.T, string, string) {}, 0},
		"overwritten in place": {func(t *testing.T, _, file string) { write(t, file, "new") }, 1},
		"replaced by a rename": {func(t *testing.T, folder, file string) {
			write(t, filepath.Join(folder, "draft"), "new")
			testkit.Must(t, os.Rename(filepath.Join(folder, "draft"), file))
		}, 1},
		"a link in its path is switched": {func(t *testing.T, folder, _ string) {
			testkit.Must(t, os.Mkdir(filepath.Join(folder, "v2"), 0o700))
			write(t, filepath.Join(folder, "v2", "file"), "new")
			testkit.Must(t, os.Symlink("v2", filepath.Join(folder, "next")))
			testkit.Must(t, os.Rename(filepath.Join(folder, "next"), filepath.Join(folder, "data")))
		}, 1},
		"rewritten with the same content": {func(t *testing.T, _, file string) { write(t, file, "old") }, 0},
		"removed":                         {func(t *testing.T, _, file string) { testkit.Must(t, os.Remove(file)) }, 0},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			testkit.Must(t, os.Mkdir(filepath.Join(folder, "v1"), 0o700))
			testkit.Must(t, os.Symlink("v1", filepath.Join(folder, "data")))
			file, loads := filepath.Join(folder, "data", "file"), 0
			write(t, file, "old")
			files := &fileSet{what: "file", names: []string{file}, settle: 1, load: func([][]byte) error { loads++; return nil }}
			testkit.Must(t, files.open())
			loads = 0
			log := slog.New(slog.DiscardHandler)
			files.refresh(log)
			tc.change(t, folder, file)
			if files.refresh(log); loads != 0 {
				t.Error("the file was reloaded immediately, while it may still be partly written")
			}
			for range 3 {
				files.refresh(log)
			}
			if loads != tc.loads {
				t.Errorf("the file was reloaded %d times, want %d", loads, tc.loads)
			}
		})
	}
}

func TestFileSet_LogsInvalidFileOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	var said bytes.Buffer
	log := slog.New(slog.NewTextHandler(&said, nil))
	files := &fileSet{what: "file", names: []string{file}, settle: 1, load: func([][]byte) error { return errors.New("broken") }}
	if err := files.open(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("open: got %v, want a missing file", err)
	}
	testkit.Must(t, os.WriteFile(file, []byte("new"), 0o600))
	for range 5 {
		files.refresh(log)
	}
	if n := strings.Count(said.String(), "broken"); n != 1 {
		t.Errorf("the error was logged %d times, want once:\n%s", n, said.String())
	}
}
