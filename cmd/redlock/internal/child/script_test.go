package child

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestLookUp_FindsProgramOrReturnsShellExitCode(t *testing.T) {
	folder := t.TempDir()
	t.Setenv("PATH", folder)
	write := func(name string, mode os.FileMode) string {
		path := filepath.Join(folder, name)
		testkit.Must(t, os.WriteFile(path, []byte("#!/bin/sh\n"), mode))
		return path
	}
	good, text := write("good", 0o755), write("text", 0o644)
	tests := map[string]struct {
		command, want string
		code          int
	}{
		"on the PATH":                 {"good", good, 0},
		"with its folder":             {good, good, 0},
		"not on the PATH":             {"nowhere", "", 127},
		"not in its folder":           {filepath.Join(folder, "nowhere"), "", 127},
		"an empty name":               {"", "", 127},
		"not executable":              {text, "", 126},
		"a folder":                    {folder, "", 126},
		"on the PATH, not executable": {"text", "", 127}, // like a shell, which also continues to search the PATH
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got, err := LookUp(tc.command)
			if tc.code == 126 && strings.HasSuffix(cli.Explain(err), "<nil>") || got != tc.want || cli.ExitCode(err) != tc.code {
				t.Errorf("lookUp(%q) = %q, %v with code %d; want %q, code %d", tc.command, got, err, cli.ExitCode(err), tc.want, tc.code)
			}
		})
	}
}
