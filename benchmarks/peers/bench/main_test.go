package main

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each "make bench" command in docs/benchmarks.md must run this program with the documented plan. make -n prints the
// recipe without running it.
func TestDocumentedMakeCommands_RunThisProgram(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	page, err := os.ReadFile(filepath.Join(root, "docs", "benchmarks.md"))
	commands := regexp.MustCompile(`(?m)^make bench *(?:PLAN=(\w+))?`).FindAllStringSubmatch(string(page), -1)
	if err != nil || len(commands) == 0 {
		t.Fatalf("docs/benchmarks.md does not say how to run the benchmarks: %v", err)
	}
	for _, command := range commands {
		args := append([]string{"-n", "-C", root}, strings.Fields(command[0])[1:]...)
		out, err := exec.CommandContext(t.Context(), "make", args...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "go run ./bench -plan "+cmp.Or(command[1], "full")+" ") {
			t.Errorf("%s: want a recipe that runs ./bench with that plan; got error %v and\n%s", command[0], err, out)
		}
	}
}
