package quorumlock_test

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Programs that import these modules get the version of this one that their go.mod requires, not that of the checkout.
func TestOthersCanUseTheModules(t *testing.T) {
	if testing.Short() {
		t.Skip("compiling both takes a minute, and the commit that they require has to be there")
	}
	repository := filepath.Join(t.TempDir(), "repository")
	must := func(folder string, environ []string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env = folder, append(os.Environ(), environ...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	must(".", nil, "git", "clone", "--quiet", "--bare", ".", repository)
	must(repository, nil, "git", "update-ref", "refs/heads/main", "HEAD")
	fromHere := []string{
		"GOWORK=off", "GOPRIVATE=" + module, "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + repository + ".insteadOf",
		"GIT_CONFIG_VALUE_0=https://" + module,
	}
	for _, name := range []string{"redlockotel", "redlockprom"} {
		folder, alone := filepath.Join("redlock", name), filepath.Join(t.TempDir(), "go.mod")
		for _, file := range []string{"go.mod", "go.sum"} {
			text, err := os.ReadFile(filepath.Join(folder, file))
			if err = errors.Join(err, os.WriteFile(filepath.Join(filepath.Dir(alone), file), text, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		must(folder, fromHere, "go", "mod", "edit", "-dropreplace="+module, alone)
		must(folder, fromHere, "go", "build", "-mod=mod", "-modfile="+alone, ".")
	}
}

// The workspace selects the highest version that any of its modules requires. If a module requires a lower one,
// `go run` (in the workspace) and `make test` (outside it) download and compile different code.
func TestModulesAgreeOnVersions(t *testing.T) {
	var workspace struct{ Use []struct{ DiskPath string } }
	parseWithGo(t, "work", "go.work", &workspace)

	type requirement struct{ version, file string }
	first := make(map[string]requirement)
	for _, use := range workspace.Use {
		file := filepath.Join(use.DiskPath, "go.mod")
		var parsed struct {
			Require []struct{ Path, Version string }
		}
		parseWithGo(t, "mod", file, &parsed)
		for _, r := range parsed.Require {
			other, seen := first[r.Path]
			if !seen {
				first[r.Path] = requirement{r.Version, file}
			} else if r.Version != other.version && r.Path != module {
				t.Errorf("%s requires %s %s, but %s requires %s: use the higher version in both",
					file, r.Path, r.Version, other.file, other.version)
			}
		}
	}
	if len(workspace.Use) < 2 || len(first) == 0 {
		t.Fatalf("found %d modules and %d requirements, so nothing was compared", len(workspace.Use), len(first))
	}
}

// parseWithGo decodes a go.mod or go.work file with "go mod edit" or "go work edit".
func parseWithGo(t *testing.T, command, file string, into any) {
	t.Helper()
	// The test cache only notices changes to files that the test itself has opened.
	if _, err := os.ReadFile(file); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "go", command, "edit", "-json", file).Output()
	if err == nil {
		err = json.Unmarshal(out, into)
	}
	if err != nil {
		t.Fatalf("go %s edit -json %s: %v", command, file, err)
	}
}
