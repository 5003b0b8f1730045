package repo_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A user outside the checkout fetches each module from a git URL, and runs it. The go command then ignores the replace
// directives, so a nested module has to compile with the version of the core that it requires. Only committed files count.
func TestModulesInstallFromGit(t *testing.T) {
	t.Chdir(root)
	if testing.Short() {
		t.Skip("compiling all modules and their dependencies takes minutes: make upgrade")
	}
	environ := append(fromLocalGit(t),
		"REDLOCK_NODES="+quorumtest.LockNodes(t, 1)[0].Addr(), "REDIS_ADDR="+quorumtest.RedisServer(t).Addr())
	wantOutput := func(t *testing.T, folder, want string, args ...string) {
		t.Helper()
		if got := execute(t, folder, environ, args...); !strings.HasSuffix(got, want) {
			t.Errorf("%q printed %q, want %q", args, got, want)
		}
	}

	// A user's program is in testdata/users, in a folder with the name of the package that it imports.
	users := map[string]struct{ pkg, prints string }{
		".":                     {"redlock", "locked"},
		"redlock/redlockprom":   {"redlock/redlockprom", "locked"},
		"redlock/redlockotel":   {"redlock/redlockotel", "locked"},
		"redlock/redlockgocron": {"redlock/redlockgocron", "locked"},
		"chaos/containers":      {"chaos/containers", "containers"},
		"benchmarks/peers":      {"benchmarks/peers", "redsync"},
		"examples":              {"examples/migrate/after", "100 increments done"},
	}
	for _, folder := range moduleFolders(t) {
		if folder == "chaos/failover" { // it has only tests, so no program can use it
			continue
		}
		user, known := users[folder]
		if !known {
			t.Errorf("no program uses the module in %s: add one to this test", folder)
			continue
		}
		t.Run(path.Base(user.pkg), func(t *testing.T) {
			program, pkg := t.TempDir(), module+"/"+user.pkg
			execute(t, program, environ, "go", "mod", "init", "example.com/program")
			execute(t, program, environ, "go", "get", pkg+"@main")
			if folder != "examples" { // which has only programs
				if err := os.CopyFS(program, os.DirFS(filepath.Join(testdata, "users", path.Base(pkg)))); err != nil {
					t.Fatal(err)
				}
				pkg = "."
			}
			wantOutput(t, program, user.prints, "go", "run", pkg)
		})
	}
	t.Run("command", func(t *testing.T) {
		bin := t.TempDir()
		execute(t, bin, append([]string{"GOBIN=" + bin}, environ...), "go", "install", module+"/cmd/redlock@main")
		wantOutput(t, bin, "locked", filepath.Join(bin, "redlock"), "run", "--wait=1m", "command", "--", "echo", "locked")
	})
}

// fromLocalGit returns an environment in which the go command fetches this project from a local repository, whose branch
// main is the current commit. This machine's module cache is only read, as a source of the other modules.
func fromLocalGit(t *testing.T) []string {
	t.Helper()
	repository := filepath.Join(t.TempDir(), "repository")
	execute(t, ".", nil, "git", "clone", "--quiet", "--bare", ".", repository)
	execute(t, repository, nil, "git", "update-ref", "refs/heads/main", "HEAD")
	setting := func(name string) string { return execute(t, ".", nil, "go", "env", name) }
	return []string{
		"GOWORK=off", "GOPRIVATE=" + path.Dir(module), "GOSUMDB=off", "GOMODCACHE=" + t.TempDir(),
		"GOPROXY=file://" + setting("GOMODCACHE") + "/cache/download," + setting("GOPROXY"),
		// With -trimpath, the build cache does not depend on the location of the module cache.
		"GOFLAGS=" + setting("GOFLAGS") + " -modcacherw -trimpath",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + repository + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + module,
	}
}

// All nested modules require the same version of the core, and the go command can resolve that version.
func TestModules_RequireSameExistingCoreCommit(t *testing.T) {
	t.Chdir(root)
	const fix = "run scripts/require-core with a recent commit of the main branch"
	var version, first string
	for _, folder := range moduleFolders(t) {
		if folder == "." {
			continue
		}
		required := requirements(t, folder)[module]
		if first == "" {
			version, first = required, folder
		} else if required != version {
			t.Errorf("%s requires the core at %q, but %s at %q: %s", folder, required, first, version, fix)
		}
	}
	parts := regexp.MustCompile(`^v0\.0\.0-(\d{14})-([0-9a-f]{12})$`).FindStringSubmatch(version)
	if parts == nil {
		t.Fatalf("%s requires the core at %q, which is not a pseudo-version: %s", first, version, fix)
	}
	stamp, commit := parts[1], parts[2]

	shallow, err := exec.CommandContext(t.Context(), "git", "rev-parse", "--is-shallow-repository").Output()
	if err != nil || string(shallow) != "false\n" {
		testenv.Skipf(t, "the rest of this test needs the complete git history")
	}
	if err := exec.CommandContext(t.Context(), "git", "merge-base", "--is-ancestor", commit, "HEAD").Run(); err != nil {
		t.Fatalf("the required commit %s is not an ancestor of HEAD (%v): %s", commit, err, fix)
	}
	committed, err := time.Parse(time.RFC3339, execute(t, ".", nil, "git", "show", "-s", "--no-show-signature", "--format=%cI", commit))
	if want := committed.UTC().Format("20060102150405"); err != nil || stamp != want {
		t.Errorf("%s has the time %s, but its commit has %s (%v): %s", version, stamp, want, err, fix)
	}
}

// The workspace selects the highest version that any of its modules requires. If a module requires a lower one,
// `go run` (in the workspace) and `make test` (outside it) download and compile different code.
func TestModules_AgreeOnDependencyVersions(t *testing.T) {
	t.Chdir(root)
	type requirement struct{ version, folder string }
	first := make(map[string]requirement)
	for _, folder := range moduleFolders(t) {
		for required, version := range requirements(t, folder) {
			other, seen := first[required]
			if !seen {
				first[required] = requirement{version, folder}
			} else if version != other.version && required != module {
				t.Errorf("%s/go.mod requires %s %s, but %s/go.mod requires %s: use the higher version in both",
					folder, required, version, other.folder, other.version)
			}
		}
	}
	if len(first) == 0 {
		t.Fatal("found no requirements, so nothing was compared")
	}
}

// moduleFolders returns the folders of the workspace's modules. The root is ".".
func moduleFolders(t *testing.T) []string {
	t.Helper()
	var workspace struct{ Use []struct{ DiskPath string } }
	parseWithGo(t, "work", "go.work", &workspace)
	var folders []string
	for _, use := range workspace.Use {
		folders = append(folders, path.Clean(use.DiskPath))
	}
	if len(folders) < 2 {
		t.Fatalf("go.work lists only %q", folders)
	}
	return folders
}

// requirements returns the versions that the module in a folder requires, by module path.
func requirements(t *testing.T, folder string) map[string]string {
	t.Helper()
	var parsed struct {
		Require []struct{ Path, Version string }
	}
	parseWithGo(t, "mod", filepath.Join(folder, "go.mod"), &parsed)
	versions := make(map[string]string)
	for _, r := range parsed.Require {
		versions[r.Path] = r.Version
	}
	return versions
}

// execute runs a command that must succeed, and returns its trimmed output.
func execute(t *testing.T, folder string, environ []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = folder, append(os.Environ(), environ...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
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
