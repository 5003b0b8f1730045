// Affected runs a command on the packages that differ from a base commit. In the root of the checkout:
//
//	go run ./internal/checks/affected -since COMMIT [flags] COMMAND [ARGUMENT...]
//
// The command runs once in each module that has such packages, with these packages as its last arguments. The exit code is
// 1 if it failed in any module, and 2 if the command line is wrong.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/checks/change"
)

type options struct {
	since, testPrefix string
	parents           bool
	command           []string
}

func main() {
	var o options
	flag.StringVar(&o.since, "since", "", "the base `commit`")
	flag.BoolVar(&o.parents, "parents", false, "add the packages that test a changed package: its parent if it is internal, and packages of tests")
	flag.StringVar(&o.testPrefix, "tests", "", "only packages with a new or changed test whose name has this `prefix`; passes these tests as -run")
	flag.Parse()
	if o.command = flag.Args(); o.since == "" || len(o.command) == 0 {
		fmt.Fprintln(os.Stderr, "affected: -since and a command are required")
		os.Exit(2)
	}
	if err := run(context.Background(), ".", o, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "affected:", err)
		os.Exit(1)
	}
}

// run runs the command in every affected module of the checkout in root, even if it has failed in an earlier one.
func run(ctx context.Context, root string, o options, out io.Writer) error {
	changes, err := change.Since(ctx, root, o.since)
	if err != nil {
		return err
	}
	all, err := change.Packages(ctx, root)
	if err != nil {
		return err
	}
	packages := changes.Edited(all)
	if o.parents {
		packages = changes.Affected(all)
	}
	patterns, tests := make(map[string][]string), make(map[string][]string) // by module
	for _, p := range packages {
		if o.testPrefix != "" {
			names, err := changedTests(changes, root, p.Dir, o.testPrefix)
			if err != nil {
				return err
			}
			if len(names) == 0 {
				continue
			}
			tests[p.Module] = append(tests[p.Module], names...)
		}
		dir, _ := filepath.Rel(p.Module, p.Dir) // both are relative to the root
		patterns[p.Module] = append(patterns[p.Module], "./"+filepath.ToSlash(dir))
	}
	var failures []error
	for _, module := range slices.Sorted(maps.Keys(patterns)) {
		args := slices.Clone(o.command[1:])
		if names := tests[module]; len(names) > 0 {
			args = append(args, "-run=^("+strings.Join(names, "|")+")$")
		}
		_, _ = fmt.Fprintf(out, "== %s: %s\n", module, strings.Join(patterns[module], " "))
		cmd := exec.CommandContext(ctx, o.command[0], append(args, patterns[module]...)...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = filepath.Join(root, module), out, out
		if err := cmd.Run(); err != nil {
			failures = append(failures, fmt.Errorf("%s failed in the module %s: %w", o.command[0], module, err))
		}
	}
	return errors.Join(failures...)
}

// changedTests returns the names of the new and changed tests in dir that start with prefix.
func changedTests(changes *change.Set, root, dir, prefix string) ([]string, error) {
	tests, err := change.Tests(root, dir)
	var names []string
	for _, t := range tests {
		if strings.HasPrefix(t.Name, prefix) && changes.HasTest(t) {
			names = append(names, t.Name)
		}
	}
	return names, err
}
