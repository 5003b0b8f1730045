package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// completes lists command lines, with the cursor after the last word, and one completion that each must offer.
var completes = map[string]struct {
	line []string
	want string
}{
	"a command":                       {[]string{"redlock", "sta"}, "status"},
	"a flag of a command":             {[]string{"redlock", "run", "--skip"}, "--skip-held"},
	"a flag after other flags":        {[]string{"redlock", "run", "--ttl", "5s", "--js"}, "--json"},
	"a value":                         {[]string{"redlock", "completion", "fi"}, "fish"},
	"a lock with a command's name":    {[]string{"redlock", "status", "run", "--max"}, "--max-ttl"},
	"the program that runs in a lock": {[]string{"redlock", "run", "nightly", "--", "redlock-test-pro"}, "redlock-test-program"},
}

// callers holds, for each shell, a program that loads the completion script $1 and prints the completions of the remaining
// arguments.
var callers = map[string]string{
	"bash": `source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _redlock; printf '%s\n' "${COMPREPLY[@]}"`,
	// zsh's completion functions exist only in an interactive shell, so stubs replace them.
	"zsh": `compdef() { :; }; _files() { :; }; _normal() { print -l ${(k)commands} }
_describe() { local list=${@[-1]}; print -l -- ${${(P)list}%%:*} }
source "$1"; shift; words=("$@"); CURRENT=$#; _redlock`,
	"fish": `source $argv[1]; complete -C "$argv[2..-1]"`,
}

func TestCompletion_CompletesCommandsAndFlagsInBashZshAndFish(t *testing.T) {
	programs := t.TempDir()
	for shell, caller := range callers {
		t.Run(shell, func(t *testing.T) {
			var script, errs bytes.Buffer
			if code := execute(context.Background(), []string{"completion", shell}, nil, &script, &errs); code != 0 {
				t.Fatalf("exit code %d: %s", code, &errs)
			}
			binary, err := exec.LookPath(shell)
			if err != nil {
				testenv.Skipf(t, "this test needs %s: %v", shell, err)
			}
			file := programs + "/" + shell
			err = errors.Join(os.WriteFile(file, script.Bytes(), 0o600),
				os.WriteFile(programs+"/redlock-test-program", []byte("#!/bin/sh\n"), 0o700))
			testkit.Must(t, err)
			for name, tc := range completes {
				args := append([]string{"-c", caller}, file)
				if shell != "fish" {
					args = []string{"-c", caller, shell, file}
				}
				cmd := exec.CommandContext(t.Context(), binary, append(args, tc.line...)...)
				cmd.Env = append(cmd.Environ(), "PATH="+programs+":/usr/bin:/bin", "HOME="+programs)
				out, err := cmd.CombinedOutput()
				answers := strings.Split(string(out), "\n")
				matches := func(answer string) bool { word, _, _ := strings.Cut(answer, "\t"); return word == tc.want }
				if err != nil || !slices.ContainsFunc(answers, matches) {
					t.Errorf("%s: got error %v and completions %q, want %s among them", name, err, out, tc.want)
				}
			}
		})
	}
}
