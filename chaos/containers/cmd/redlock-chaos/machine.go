package main

import (
	"maps"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
)

// revision returns the version of the checkout, and whether it has uncommitted changes. It is read before the first
// scenario, because the checkout may change during the run.
func revision() string {
	out, _ := exec.Command("git", "describe", "--always", "--dirty", "--exclude", "*").Output() // empty outside a Git checkout
	return strings.TrimSpace(string(out))
}

// machine describes the computer, as far as known.
func machine(revision string) map[string]string {
	facts := map[string]string{
		"go": runtime.Version(), "system": runtime.GOOS + "/" + runtime.GOARCH, "cores": strconv.Itoa(runtime.NumCPU()),
		"kernel": firstWord("/proc/sys/kernel/osrelease"), "load average at the end": firstWord("/proc/loadavg"), "revision": revision,
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			for _, name := range []string{"go-redis", "testcontainers-go"} {
				if strings.HasSuffix(strings.TrimSuffix(module.Path, "/v9"), "/"+name) {
					facts[name] = module.Version
				}
			}
		}
	}
	maps.DeleteFunc(facts, func(_, value string) bool { return value == "" })
	return facts
}

// firstWord returns the first word of a file, or nothing where there is no such file.
func firstWord(path string) string {
	text, _ := os.ReadFile(path)
	word, _, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	return word
}
