package measure

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
)

// A Machine describes where the results were measured.
type Machine struct {
	OS       string            `json:"os"`
	Arch     string            `json:"arch"`
	CPU      string            `json:"cpu"`
	Cores    int               `json:"cores"`
	Kernel   string            `json:"kernel,omitempty"`
	Load     string            `json:"load,omitempty"` // load averages of 1, 5 and 15 minutes at the start, which show other work on the machine
	Go       string            `json:"go"`
	Redis    string            `json:"redis"`
	Revision string            `json:"revision,omitempty"` // commit of the working directory, with a suffix if there are uncommitted changes
	Modules  map[string]string `json:"modules"`            // versions of the measured libraries
}

// ThisMachine describes this machine.
func ThisMachine(ctx context.Context) Machine {
	m := Machine{
		OS: runtime.GOOS, Arch: runtime.GOARCH, Cores: runtime.NumCPU(), Go: runtime.Version(), Modules: make(map[string]string),
		CPU:      find(`model name\s*: *(.*\S)`, readFile("/proc/cpuinfo")),
		Kernel:   readFile("/proc/sys/kernel/osrelease"),
		Load:     loadAverages(readFile("/proc/loadavg")),
		Redis:    find(` v=(\S+)`, output(ctx, "redis-server", "--version")),
		Revision: output(ctx, "git", "describe", "--always", "--dirty"),
	}
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, dep := range build.Deps {
			if measured.MatchString(dep.Path) {
				m.Modules[dep.Path] = dep.Version
			}
		}
	}
	return m
}

// measured matches the modules whose versions are relevant for the results.
var measured = regexp.MustCompile(`go-redis|redsync|redislock|rueidis|sturdyc|asynq|watermill-redisstream|etcd\.io/etcd/(client/v3|server)`)

// output returns what a command prints.
func output(ctx context.Context, command string, args ...string) string {
	out, _ := exec.CommandContext(ctx, command, args...).Output() // one that is missing or fails prints nothing
	return strings.TrimSpace(string(out))
}

// loadAverages returns the first three fields of /proc/loadavg.
func loadAverages(text string) string {
	fields := strings.Fields(text)
	return strings.Join(fields[:min(len(fields), 3)], " ")
}

// find returns what the group of a pattern matches in a text.
func find(pattern, text string) string {
	if match := regexp.MustCompile(pattern).FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return "unknown"
}

func readFile(name string) string {
	text, _ := os.ReadFile(name) // missing files are ignored
	return strings.TrimSpace(string(text))
}
