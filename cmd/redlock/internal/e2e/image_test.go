//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/serve"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The test builds the Dockerfile's image and uses it as docs/command.md describes. The Dockerfile's build stage would
// download a base image from a registry. To avoid that download, the test runs the stage's go build command on the host.
func TestDockerImage_RunsDoctorRunAndServe(t *testing.T) {
	if testing.Short() {
		t.Skip("compiling the command for an image takes a minute")
	}
	if out, err := exec.CommandContext(t.Context(), "docker", "version").CombinedOutput(); err != nil {
		testenv.Skipf(t, "no Docker Engine answers: %v\n%s", err, out)
	}
	var nodes []string
	for _, s := range quorumtest.LockNodes(t, 3, redisserver.WithPersistence()) {
		nodes = append(nodes, s.Addr())
	}
	c := container{T: t, image: buildImage(t), nodes: strings.Join(nodes, ",")}

	if out := c.run("doctor", "--for=200ms"); !strings.Contains(out, "No problem was found.") {
		t.Errorf("doctor printed %s, want no findings", out)
	}
	if out := c.run("run", "--wait=1m", "nightly", "--", "/redlock", "status", "nightly"); !strings.Contains(out, `"nightly" is held by `) {
		t.Errorf("status under run printed %s, want the lock to be held", out)
	}
	c.serve(quorumtest.RedisServer(t).Addr())
}

// buildImage returns the ID of the image, which is removed at the end of the test.
func buildImage(t *testing.T) string {
	t.Helper()
	text := string(must(os.ReadFile(filepath.Join(root, "cmd", "redlock", "Dockerfile"))))
	first, last, found := strings.Cut(text, "\nFROM scratch\n")
	build := regexp.MustCompile(`(?m)^RUN (go build .*) -o /redlock (.*)$`).FindStringSubmatch(first)
	environ := regexp.MustCompile(`(?m)^ENV (.*)$`).FindStringSubmatch(first)
	if !found || build == nil || environ == nil {
		t.Fatalf("the Dockerfile has other stages than this test knows:\n%s", text)
	}
	folder := t.TempDir()
	compile := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf("%s -o %s/redlock %s", build[1], folder, build[2]))
	compile.Dir = root
	compile.Env = append(append(os.Environ(), "GOFLAGS=-buildvcs=false"), strings.Fields(environ[1])...)
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", compile, err, out)
	}
	label := fmt.Sprintf("redlock.test=%d", os.Getpid()) // Docker keeps the build stage as an image, which the cleanup finds by this label
	stage := "FROM scratch AS build\nLABEL " + label + "\nCOPY redlock /redlock\nCOPY ca.crt /etc/ssl/certs/ca-certificates.crt\n"
	for name, content := range map[string]string{"ca.crt": "", "Dockerfile": stage + "\nFROM scratch\n" + last} {
		testkit.Must(t, os.WriteFile(filepath.Join(folder, name), []byte(content), 0o600))
	}
	image := filepath.Join(folder, "id")
	if out, err := exec.CommandContext(t.Context(), "docker", "build", "--iidfile", image, folder).CombinedOutput(); err != nil {
		t.Fatalf("docker build: %v\n%s", err, out)
	}
	id := string(must(os.ReadFile(image)))
	t.Cleanup(func() {
		for _, args := range [][]string{{"rmi", "--force", id}, {"image", "prune", "--force", "--filter=label=" + label}} {
			if out, err := exec.Command("docker", args...).CombinedOutput(); err != nil {
				t.Errorf("docker %q: %v\n%s", args, err, out)
			}
		}
	})
	return id
}

// A container runs the image on the host network, read-only and without capabilities.
type container struct {
	*testing.T
	image, nodes string
}

func (c container) command(args ...string) *exec.Cmd {
	docker := []string{
		"run", "--rm", "--network=host", "--read-only", "--cap-drop=all", "--env=REDLOCK_NODES=" + c.nodes, c.image,
	}
	return exec.Command("docker", append(docker, args...)...)
}

// run runs a command that must succeed, and returns its output.
func (c container) run(args ...string) string {
	c.Helper()
	out, err := c.command(args...).CombinedOutput()
	if err != nil {
		c.Errorf("%q: %v", args, err)
	}
	return string(out)
}

// serve starts a gateway in a container, acquires a lock from it, and stops it.
func (c container) serve(data string) {
	c.Helper()
	cmd := c.command("serve", "--json", "--listen=127.0.0.1:0", "--http=127.0.0.1:0", "--data="+data)
	name := fmt.Sprintf("redlock-test-%d", os.Getpid())
	cmd.Args = slices.Insert(cmd.Args, 2, "--name="+name)
	c.Cleanup(func() { _ = exec.Command("docker", "rm", "--force", name).Run() }) // in case the test fails before it stops the gateway
	stdout := must(cmd.StdoutPipe())
	cmd.Stderr = os.Stderr
	testkit.Must(c, cmd.Start())
	var ready serve.ReadyDocument
	testkit.Must(c, json.NewDecoder(stdout).Decode(&ready))
	client := redis.NewClient(&redis.Options{Addr: ready.Listen, Protocol: 2})
	if got, err := client.Do(c.Context(), "LOCK.ACQUIRE", "job", "me", 20000).Int(); err != nil || got != 1 {
		c.Errorf("LOCK.ACQUIRE = %d, %v, want 1", got, err)
	}
	_ = client.Close()
	// docker run forwards signals to the container.
	testkit.Must(c, cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); err != nil {
		c.Errorf("the gateway exited with %v, want success", err)
	}
}
