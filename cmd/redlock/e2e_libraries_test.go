//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

const librariesPage = "docs/existing-clients.md"

// TestLockLibraries uses lock libraries on a Redis server, where they have always worked, and then with the URL of a gateway.
func TestLockLibraries(t *testing.T) {
	server, g, stalls := quorumtest.RedisServer(t), startGateway(t, nil), quorumtest.WatchStalls(t)
	for program, interpreter := range map[string]func(t *testing.T, program, variant string) []string{
		"redis_py.py":     withPython("redis"),
		"django_cache.py": withPython("django_redis"),
		"symfony.php":     withPHP("Symfony/Component/Lock"),
		"laravel.php":     withPHP("Illuminate/Redis"),
	} {
		t.Run(program, func(t *testing.T) {
			command := interpreter(t, "testdata/libraries/"+program, "")
			uses := func(args ...string) string {
				out, err := exec.CommandContext(t.Context(), command[0], slices.Concat(command[1:], args)...).CombinedOutput()
				if err != nil {
					return fmt.Sprintf("%v\n%s", err, out)
				}
				return string(out)
			}
			if got := uses("redis://" + server.Addr()); got != "as expected\n" {
				t.Errorf("on a Redis server: %s", got)
			}
			stalls.Run(t, 4, func(trial *quorumtest.Trial) {
				gateway := g
				if trial.Repeats > 0 { // the earlier run has left locks behind
					gateway = startGateway(t, nil)
				}
				if got := uses("redis://"+gateway.ready.Listen+"/1", "gateway"); strings.Contains(got, "TRYAGAIN") {
					trial.Miss(25*time.Millisecond, "on a gateway: %s", got) // half of the shortest node timeout
				} else if got != "as expected\n" {
					t.Errorf("on a gateway: %s", got)
				}
			})
		})
	}
}

// TestPythonOnLibrariesPage runs the Python program on the page about lock libraries, with the gateway that the page starts.
func TestPythonOnLibrariesPage(t *testing.T) {
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	programs, texts := codeBlocks(t, librariesPage, "python"), codeBlocks(t, librariesPage, "text")
	commands, output := texts[0], texts[1]
	flags := regexp.MustCompile(`^redlock serve (.*)\npython3 job.py\n$`).FindStringSubmatch(commands)
	if len(programs) != 1 || flags == nil {
		t.Fatalf("%q, %q", programs, commands)
	}
	binary, g := python(t), startGateway(t, nil, strings.Fields(flags[1])...)
	program := strings.ReplaceAll(programs[0], "localhost:6380", g.ready.Listen)
	if out, err := exec.CommandContext(t.Context(), binary, "-c", program).CombinedOutput(); err != nil || string(out) != output {
		t.Errorf("%v: %s", err, out)
	}
}

// For each long expiry, the page gives the --max-ttl that the gateway's refusal advises.
func TestLongerExpiriesOnLibrariesPage(t *testing.T) {
	c := startGateway(t, nil, "--memory", "--max-ttl=30s").client(t, redis.Options{DB: 1})
	page := string(must(os.ReadFile(filepath.Join(root, librariesPage))))
	rows := regexp.MustCompile("(?m)^\\| (\\d+) s \\|.+\\| `(.+)` \\|$").FindAllStringSubmatch(page, -1)
	if len(rows) == 0 {
		t.Fatal("the page has no table of longer expiries")
	}
	for _, row := range rows {
		if got := says(c, "SET job one NX EX "+row[1]); !strings.HasSuffix(got, " --max-ttl "+must(time.ParseDuration(row[2])).String()) {
			t.Errorf("%s: %s", row[0], got)
		}
	}
}
