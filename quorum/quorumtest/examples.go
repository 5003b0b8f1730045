package quorumtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// WithExampleServers wraps a [testing.M] so that the package's Example functions run against real Redis servers, and still
// contain nothing but what an application would write:
//
//	func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(quorumtest.WithExampleServers(m))) }
//
// It sets REDLOCK_NODES to the comma-separated addresses of three lock servers that grant locks at once, and REDIS_ADDR to
// the address of a data server. All examples of the package share these servers. None is started if the flag -run excludes
// all examples. If redis-server is not installed, the examples are skipped, unless CI=true.
func WithExampleServers(m interface{ Run() int }) interface{ Run() int } { return exampleRunner{m} }

type exampleRunner struct{ tests interface{ Run() int } }

func (r exampleRunner) Run() int {
	flag.Parse() //nolint:revive // Run is called from TestMain, which has to parse the flags before it reads them
	if !selectsExample(flag.Lookup("test.run").Value.String()) {
		return r.tests.Run()
	}
	fleet, err := startExampleServers()
	defer func() {
		for _, server := range fleet {
			_ = server.Close() // a failure to clean up does not change the result of the tests
		}
	}()
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "starting the servers for the examples:", err)
		return 1
	}
	return r.tests.Run()
}

func startExampleServers() ([]*redisserver.Server, error) {
	if _, err := exec.LookPath("redis-server"); err != nil && os.Getenv("CI") != "true" {
		testenv.NoteSkip("the examples need redis-server")
		skip := "^Example"
		if others := flag.Lookup("test.skip").Value.String(); others != "" {
			skip += "|" + others
		}
		return nil, flag.Set("test.skip", skip)
	}
	fleet, err := redisserver.StartFleet(context.Background(), 4, redisserver.Opened())
	if err != nil {
		return nil, err
	}
	var nodes []string
	for _, server := range fleet[1:] {
		nodes = append(nodes, server.Addr())
	}
	return fleet, errors.Join(os.Setenv("REDIS_ADDR", fleet[0].Addr()), os.Setenv("REDLOCK_NODES", strings.Join(nodes, ",")))
}

// selectsExample reports whether a pattern for -run may select an example of the package in the working directory. In doubt
// it returns true, because an example without these servers would connect to whatever the environment names.
func selectsExample(pattern string) bool {
	if strings.Contains(pattern, "/") && strings.Contains(pattern, "|") {
		return true // each alternative has its own subtests
	}
	topLevel, _, _ := strings.Cut(pattern, "/")
	selected, err := regexp.Compile(topLevel)
	names := exampleNames()
	return err != nil || len(names) == 0 || slices.ContainsFunc(names, selected.MatchString)
}

// exampleNames returns the names of the examples in the working directory, or nil if it cannot read them.
func exampleNames() (names []string) {
	files, _ := filepath.Glob("*_test.go") // the pattern is valid
	declaration := regexp.MustCompile(`(?m)^func (Example\w*)\(`)
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			return nil
		}
		for _, found := range declaration.FindAllSubmatch(source, -1) {
			names = append(names, string(found[1]))
		}
	}
	return names
}
