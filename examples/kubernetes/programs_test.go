//go:build unix

package kubernetes_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	corev1 "k8s.io/api/core/v1"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// dnsCache is how long CoreDNS may return a pod's old address with the settings of most clusters.
const dnsCache = 30 * time.Second

// The real redis-server and redlock accept the manifests' arguments and environment, with the secrets that the commands
// of README.md create. Only addresses and folders are replaced.
func TestManifests_StartRealPrograms(t *testing.T) {
	testkit.NeedProgram(t, "openssl")
	m, folder := readManifests(t), t.TempDir()
	redlock := filepath.Join(folder, "redlock")
	execute(t, "../..", "go", "build", "-o", redlock, "./cmd/redlock")
	createSecrets(t, folder, quorumtest.RedisServer(t).Addr())

	node := m.nodes.Spec.Template.Spec.Containers[0]
	args, _ := resolve(t, node, folder, strings.NewReplacer())
	var local []string
	for i, server := range quorumtest.LockNodes(t, int(*m.nodes.Spec.Replicas), redisserver.WithConfig(args...)) {
		name := fmt.Sprintf("%s-%d.%s:%d", m.nodes.Name, i, m.nodeService.Name, m.nodeService.Spec.Ports[0].Port)
		local = append(local, name, server.Addr())
	}

	pod := m.gateway.Spec.Template.Spec
	container := pod.Containers[0]
	local = append(local, container.VolumeMounts[0].MountPath, filepath.Join(folder, pod.Volumes[0].Secret.SecretName),
		flagValue(t, container, "--listen"), "127.0.0.1:0", flagValue(t, container, "--http"), "127.0.0.1:0")
	args, environ := resolve(t, container, folder, strings.NewReplacer(local...))
	if all := strings.Join(environ, " "); strings.Count(all, "@127.0.0.1:") != 3 || strings.Contains(all, m.nodeService.Name) {
		t.Fatalf("the gateway does not list the three pods of the StatefulSet: %q", environ)
	}
	gateway := startGateway(t, redlock, args, environ)

	seconds := func(n int32) time.Duration { return time.Duration(n) * time.Second }
	needed := dnsCache + seconds(container.ReadinessProbe.PeriodSeconds) + time.Duration(gateway.QuarantineMS)*time.Millisecond
	if delay := seconds(node.ReadinessProbe.InitialDelaySeconds); gateway.MaxTTLMS != 30_000 || gateway.QuarantineMS == 0 || delay < needed {
		t.Errorf("a server is ready after %v, but may be in quarantine for %v: %+v", delay, needed, gateway)
	}
	for _, probe := range []*corev1.Probe{container.LivenessProbe, container.ReadinessProbe} {
		testkit.EventuallySucceeds(t, "the gateway passes its probe", func() error { return get(t, "http://"+gateway.HTTP+probe.HTTPGet.Path) })
	}

	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM([]byte(readFile(t, folder, "cert.pem")))
	client := redis.NewClient(&redis.Options{
		Addr: gateway.Listen, Username: "app", Password: strings.TrimSpace(readFile(t, folder, "app-password")),
		TLSConfig: &tls.Config{RootCAs: authorities, ServerName: m.gatewayService.Name, MinVersion: tls.VersionTLS12},
	})
	defer client.Close()
	testkit.EventuallySucceeds(t, "the gateway grants a lock", func() error {
		if acquired, err := client.Do(t.Context(), "LOCK.ACQUIRE", "job", "owner", 30_000).Bool(); !acquired {
			return fmt.Errorf("the lock was not acquired: %w", err)
		}
		return nil
	})
	testkit.EventuallySucceeds(t, "doctor finds no fault", func() error { // doctor fails if a server could evict locks
		doctor := exec.CommandContext(t.Context(), redlock, "doctor", "--for=100ms")
		doctor.Env = environ
		if out, err := doctor.CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
}

// fakeKubectl stores each secret as a folder with a file per key, and checks that what is applied exists.
const fakeKubectl = `kubectl() {
	if [ "$1 $2" = "apply -f" ]; then test -f "$3/gateway.yaml"; return; fi
	test "$1 $2 $3" = "create secret generic"
	secret=$4
	mkdir "$secret"
	shift 4
	for file; do cp "${file#--from-file=}" "$secret"; done
}
PATH=$PWD:$PATH
`

// createSecrets runs the deployment commands of the page in a folder.
func createSecrets(t *testing.T, folder, dataAddr string) {
	t.Helper()
	root, err := filepath.Abs("../..")
	testkit.Must(t, err)
	const dataOnPage = "USER:PASSWORD@my-redis:6379"
	blocks := doctest.Blocks(readFile(t, root, "examples/kubernetes/README.md"), "bash")
	if len(blocks) != 1 || !strings.Contains(blocks[0], dataOnPage) {
		t.Fatalf("want one bash block, with the data server %s: %q", dataOnPage, blocks)
	}
	script := strings.NewReplacer("/path/to/quorumlock", root, dataOnPage, dataAddr).Replace(blocks[0])
	execute(t, folder, "sh", "-euc", fakeKubectl+script)
}

// resolve returns a container's arguments and environment as the kubelet would, and then applies a replacer.
func resolve(t *testing.T, container corev1.Container, secrets string, local *strings.Replacer) (args, environ []string) {
	t.Helper()
	var references []string // $(NAME) refers only to variables that are defined earlier
	expand := func(text string) string {
		text = strings.NewReplacer(references...).Replace(text)
		if strings.Contains(text, "$(") {
			t.Fatalf("%q refers to an undefined variable", text)
		}
		return local.Replace(text)
	}
	for _, variable := range container.Env {
		value := expand(variable.Value)
		if from := variable.ValueFrom; from != nil {
			value = readFile(t, secrets, from.SecretKeyRef.Name, from.SecretKeyRef.Key)
		}
		references = append(references, "$("+variable.Name+")", value)
		environ = append(environ, variable.Name+"="+value)
	}
	args = slices.Clone(container.Args)
	for i, arg := range args {
		args[i] = expand(arg)
	}
	return args, environ
}

// readyEvent is the first line that "redlock serve --json" prints.
type readyEvent struct {
	Listen, HTTP string
	MaxTTLMS     int64 `json:"max_ttl_ms"`
	QuarantineMS int64 `json:"quarantine_ms"`
}

func startGateway(t *testing.T, redlock string, args, environ []string) (ready readyEvent) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), redlock, args...)
	var log process.Tail
	cmd.Env, cmd.Stderr = environ, &log
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	gateway, err := process.Start(cmd)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = gateway.Kill() })
	if err := json.NewDecoder(out).Decode(&ready); err != nil {
		t.Fatalf("the gateway has not started: %v, %v\n%s", err, gateway.Kill(), &log)
	}
	return ready
}

func get(t *testing.T, url string) error {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	testkit.Must(t, err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}

func execute(t *testing.T, folder string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = folder
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	testkit.Must(t, err)
	return string(text)
}
