package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

const projectRoot = "../.."

// composePorts are the variables of examples/sentinel/compose.yaml, with their defaults as the guide writes them.
var composePorts = []struct{ variable, port string }{
	{"REDIS1_PORT", "7101"},
	{"REDIS2_PORT", "7102"},
	{"REDIS3_PORT", "7103"},
	{"SENTINEL1_PORT", "7201"},
	{"SENTINEL2_PORT", "7202"},
	{"SENTINEL3_PORT", "7203"},
}

// The test follows examples/sentinel/README.md: it starts the Compose file, and runs the program before and after it kills the primary.
func TestReplicasGuide_ProgramSurvivesFailover(t *testing.T) {
	needsEngine(t)
	g := newComposeGuide(t)
	steps := doctest.Steps(t, filepath.Join(projectRoot, "examples", "sentinel", "README.md"))
	if len(steps) != 4 {
		t.Fatalf("the guide has %d shell blocks, want 4: start, lock, failover and removal", len(steps))
	}
	start, lock, failover, remove := steps[0], steps[1], steps[2], steps[3]
	export := regexp.MustCompile(`export REDLOCK_NODES='(.*)'`).FindStringSubmatch(g.here.Replace(start.Script))
	if export == nil {
		t.Fatalf("the first block does not export REDLOCK_NODES:\n%s", start.Script)
	}
	g.environ = append(g.environ, "REDLOCK_NODES="+export[1])

	t.Cleanup(func() { g.run(t, remove) })
	g.run(t, start)
	g.run(t, lock)
	g.awaitDiscovery(t)

	ctx, cancel := context.WithCancel(t.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	locker, err := redlock.Open(ctx, []string{export[1]})
	testkit.Must(t, err)
	watcher.Go(func() {
		defer locker.Close()
		endQuarantines(ctx, locker)
	})
	g.run(t, failover)
}

// endQuarantines spares the test the 30 seconds after the failover. That is safe, because nobody held a lock before it.
func endQuarantines(ctx context.Context, locker *redlock.Locker) {
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
		if _, is := errors.AsType[*redlock.QuarantineError](locker.Ready(ctx)); is {
			_ = locker.Bootstrap(ctx, redlock.Forced()) // after an error, the next round tries again
		}
	}
}

// A composeGuide runs the commands of the guide with free ports, and with the image of the other tests.
type composeGuide struct {
	here      *strings.Replacer // replaces the ports of the guide
	environ   []string
	sentinels []string
}

func newComposeGuide(t *testing.T) *composeGuide {
	t.Helper()
	compose := "docker compose"
	if exec.CommandContext(t.Context(), "docker", "compose", "version").Run() != nil {
		testkit.NeedProgram(t, "docker-compose")
		compose = "docker-compose"
	}
	image, err := Image(t.Context(), func(note string) { t.Log(note) })
	testkit.Must(t, err)
	bin := t.TempDir()
	g := &composeGuide{environ: append(os.Environ(),
		"REDIS_IMAGE="+image, "COMPOSE_HTTP_TIMEOUT=300", "GOBIN="+bin, "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"),
	)}
	var pairs []string
	var project string
	for i, server := range quorumtest.Fleet(t, len(composePorts)) {
		testkit.Must(t, server.Kill()) // the port of a killed server stays reserved for this test
		_, port, err := net.SplitHostPort(server.Addr())
		testkit.Must(t, err)
		project = cmp.Or(project, "redlock-guide-"+port)
		pairs = append(pairs, "127.0.0.1:"+composePorts[i].port, server.Addr())
		g.environ = append(g.environ, composePorts[i].variable+"="+port)
		if strings.HasPrefix(composePorts[i].variable, "SENTINEL") {
			g.sentinels = append(g.sentinels, server.Addr())
		}
	}
	const file = " -f examples/sentinel/compose.yaml"
	pairs = append(pairs, "docker compose"+file, compose+" -p "+project+file+" -f "+writeOverride(t, image))
	g.here = strings.NewReplacer(pairs...)
	return g
}

// writeOverride writes a second Compose file, and returns its path. The file labels all objects, so that [Sweep] removes what a
// killed test leaves behind. It also mounts this machine's shell, if the image is the local one, which has none.
func writeOverride(t *testing.T, image string) string {
	t.Helper()
	var mounts []string
	if strings.HasPrefix(image, ownRepository) {
		libraries, err := librariesOf(t.Context(), "/bin/sh")
		testkit.Must(t, err)
		for _, path := range append(libraries, "/bin/sh") {
			mounts = append(mounts, fmt.Sprintf(`"%s:%[1]s:ro"`, path))
		}
	}
	labels := fmt.Sprintf("labels: {%s: %q}", Label, owner())
	lines := []string{"networks:", "  default: {" + labels + "}", "services:"}
	for _, service := range []string{"network", "redis1", "redis2", "redis3", "sentinel1", "sentinel2", "sentinel3"} {
		lines = append(lines, fmt.Sprintf("  %s: {%s, volumes: [%s]}", service, labels, strings.Join(mounts, ", ")))
	}
	path := filepath.Join(t.TempDir(), "override.yaml")
	testkit.Must(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

// run runs a shell block in the project's root, and checks the end of its standard output.
func (g *composeGuide) run(t *testing.T, step doctest.Step) {
	t.Helper()
	script, want := g.here.Replace(step.Script), strings.TrimPrefix(step.Output, "...\n")
	// The context of the test is canceled before the cleanup, which removes the containers with this method.
	shell := exec.CommandContext(context.WithoutCancel(t.Context()), "sh", "-eu", "-c", script)
	var stderr strings.Builder
	shell.Dir, shell.Env, shell.Stderr = projectRoot, g.environ, &stderr
	out, err := shell.Output()
	if err != nil || !strings.HasSuffix(string(out), want) {
		t.Fatalf("%s\nerror %v, want none and the output %q; got:\n%s%s", script, err, want, out, &stderr)
	}
}

// awaitDiscovery waits until each Sentinel knows both replicas and the other Sentinels, which it needs for a failover. That takes
// about two seconds, less than a reader needs to type the next command.
func (g *composeGuide) awaitDiscovery(t *testing.T) {
	t.Helper()
	for _, addr := range g.sentinels {
		sentinel := redis.NewSentinelClient(&redis.Options{Addr: addr, Password: "example"})
		t.Cleanup(func() { testkit.Must(t, sentinel.Close()) })
		testkit.EventuallySucceeds(t, "the Sentinel "+addr+" knows all servers", func() error {
			primary, err := sentinel.Master(t.Context(), "locks").Result()
			if err == nil && (primary["num-slaves"] != "2" || primary["num-other-sentinels"] != "2") {
				return fmt.Errorf("SENTINEL MASTER replied %v", primary)
			}
			return err
		})
	}
}
