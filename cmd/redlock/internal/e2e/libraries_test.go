//go:build unix

package e2e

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

const (
	librariesGuide = "docs/existing-clients.md"
	librariesPage  = "docs/reference/lock-libraries.md"
)

// Each program exercises a lock library, first against a Redis server as the baseline, and then against a gateway.
func TestLockLibraries_WorkOnGatewayAsOnRedis(t *testing.T) {
	t.Parallel()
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
				got := uses("redis://"+gateway.ready.Listen+"/1", "gateway")
				if strings.Contains(got, "TRYAGAIN") || strings.Contains(got, "got False, want True") { // the programs also compare times
					trial.Miss(25*time.Millisecond, "on a gateway: %s", got) // half of the shortest node timeout
				} else if got != "as expected\n" {
					t.Errorf("on a gateway: %s", got)
				}
			})
		})
	}
}

// The test runs the Python program in docs/existing-clients.md, against a gateway with the flags from that page.
func TestLibrariesPage_PythonProgramPrintsShownOutput(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	programs, texts := codeBlocks(t, librariesGuide, "python"), codeBlocks(t, librariesGuide, "text")
	commands, output := texts[0], texts[1]
	flags := regexp.MustCompile(`^redlock serve (.*)\npython3 job.py\n$`).FindStringSubmatch(commands)
	if len(programs) != 1 || flags == nil {
		t.Fatalf("got programs %q and commands %q, want one program and a serve command", programs, commands)
	}
	binary, g := python(t), startGateway(t, nil, strings.Fields(flags[1])...)
	program := strings.ReplaceAll(programs[0], "localhost:6380", g.ready.Listen)
	if out, err := exec.CommandContext(t.Context(), binary, "-c", program).CombinedOutput(); err != nil || string(out) != output {
		t.Errorf("the program returned %v and printed %s, want the output on the page", err, out)
	}
}

// For each long expiry, the reference gives the same --max-ttl that the gateway's error suggests.
func TestLibrariesPage_MaxTTLTableMatchesGatewayAdvice(t *testing.T) {
	t.Parallel()
	c := startGateway(t, nil, "--memory", "--max-ttl=30s").client(t, redis.Options{DB: 1})
	page := string(must(os.ReadFile(filepath.Join(root, librariesPage))))
	rows := regexp.MustCompile("(?m)^\\| (\\d+) s \\|.+\\| `(.+)` \\|$").FindAllStringSubmatch(page, -1)
	if len(rows) == 0 {
		t.Fatal("the page has no table of longer expiries")
	}
	for _, row := range rows {
		if got := says(c, "SET job one NX EX "+row[1]); !strings.HasSuffix(got, " --max-ttl "+must(time.ParseDuration(row[2])).String()) {
			t.Errorf("row %s: the gateway suggests another value: %s", row[0], got)
		}
	}
}
