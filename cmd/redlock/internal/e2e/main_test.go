//go:build unix

// Package e2e tests the redlock command from the outside, as a process that talks to real servers.
package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// root is the root folder of the project.
var root = filepath.Join("..", "..", "..", "..")

// commandPackage is the package of the command under test.
const commandPackage = "github.com/quorumlock/quorumlock/cmd/redlock"

var (
	// builtCommand is the program that TestMain has built. Tests get its path from commandPath.
	builtCommand string
	// commandSources lists the project's files from which the command is built, one per line.
	commandSources string
)

func TestMain(m *testing.M) { os.Exit(buildAndTest(m)) }

// buildAndTest builds the command before any test runs, so that no test measures the compiler. It builds the test binary of
// the command's package, which behaves as the command if [clitest.AsCommand] is set, and waits longer for slow nodes.
func buildAndTest(m *testing.M) int {
	folder := must(os.MkdirTemp("", "redlock-e2e-"))
	defer os.RemoveAll(folder) //nolint:errcheck // a temporary folder
	builtCommand = filepath.Join(folder, "redlock.test")
	args := []string{"test", "-c", "-vet=off", "-o", builtCommand}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		args = append(args, "-race") // other flags arrive through GOFLAGS
	}
	if out, err := exec.Command("go", append(args, commandPackage)...).CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "building the command: %v\n%s", err, out)
		return 1
	}
	const files = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}` +
		`{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	commandSources = string(must(exec.Command("go", "list", "-deps", "-f", files, commandPackage).Output()))
	return quorumtest.LeakFree(m)
}

// commandPath returns the path of the command. The first call stats each source file of the command, because go test reuses a
// cached result until a file changes that a running test has opened or statted.
var commandPath = sync.OnceValue(func() string {
	for line := range strings.Lines(commandSources) {
		_, _ = os.Stat(strings.TrimSpace(line))
	}
	return builtCommand
})

// called runs a command line without input, and waits for it to exit.
func called(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return start(t, nil, args...).end()
}

func must[T any](v T, err error) T { return clitest.Must(v, err) }

// port returns the port of a valid address.
func port(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}
