package suites

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

const (
	librariesGuide = "docs/existing-clients.md"
	librariesPage  = "docs/reference/lock-libraries.md"
)

// redsyncSuite runs redsync's own tests of its mutex against a gateway.
var redsyncSuite = suite{
	name: "redsync, through the gateway",
	prepare: func(t *testing.T) (string, []foreignTest) {
		return libraryTests(t, "github.com/go-redsync/redsync/v4", "mutex_test.go", "redsync.go", "mutex.go", "error.go", "scripts.go")
	},
	expectedFailures: map[string]documentedDifference{"TestMutexQuorum": noOtherData},
}

// noOtherData explains the failure of tests that simulate another owner by overwriting a lock with SET, which the gateway
// refuses.
var noOtherData = documentedDifference{page: librariesGuide, quotation: "Database 1 has only locks, so keep other data elsewhere"}

// redislockSuite runs redislock's own tests against a gateway.
var redislockSuite = suite{
	name: "redislock, through the gateway",
	prepare: func(t *testing.T) (string, []foreignTest) {
		return libraryTests(t, "github.com/bsm/redislock", "redislock_test.go")
	},
	expectedFailures: map[string]documentedDifference{
		"TestObtain_custom_token":        {page: librariesPage, quotation: "the same `Metadata` as in the first call"},
		"TestLock_Release_not_own":       noOtherData,
		"TestLock_Refresh_expired":       keptLonger,
		"TestLock_Refresh_retry_failure": keptLonger,
		"TestLock_Release_expired":       keptLonger,
	},
}

// keptLonger explains the failure of tests that expect a 5 ms lock to be gone after 10 ms. The gateway keeps a lock
// slightly longer than requested, so it can still be extended and released.
var keptLonger = documentedDifference{page: librariesPage, quotation: "for an extra 2% of the expiry, plus 20 ms", mayPass: true}

// libraryTests compiles one test file of a library and returns its tests. A build overlay presents these files as a package
// of this module: the test file, the other files that it needs from the library's module, and testdata/NAME.go.txt, which
// connects the tests to a gateway.
func libraryTests(t *testing.T, module, file string, others ...string) (version string, tests []foreignTest) {
	t.Helper()
	version, dir := moduleOf(t, module)
	here, err := os.Getwd()
	testkit.Must(t, err)
	name := strings.Split(module, "/")[2]
	files := map[string]string{filepath.Join(here, name, "gateway_test.go"): filepath.Join(here, "testdata", name+".go.txt")}
	for _, f := range append(others, file) {
		files[filepath.Join(here, name, f)] = filepath.Join(dir, f)
	}
	overlay, err := json.Marshal(map[string]any{"Replace": files})
	testkit.Must(t, err)
	temporary := t.TempDir()
	list, program := filepath.Join(temporary, "overlay.json"), filepath.Join(temporary, "tests")
	if err := os.WriteFile(list, overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay", list, "-o", program, "./"+name)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	source, err := os.ReadFile(filepath.Join(dir, file))
	testkit.Must(t, err)
	url := "GATEWAY=" + startGateway(t)
	for _, test := range regexp.MustCompile(`(?m)^func (Test\w+)\(`).FindAllStringSubmatch(string(source), -1) {
		tests = append(tests, foreignTest{test[1], inChildProcess(program, test[1], url)})
	}
	return version, tests
}

// startGateway starts a gateway on three lock servers, for locks of up to two hours, and returns its address.
func startGateway(t *testing.T) string {
	t.Helper()
	var servers []*redis.Options
	for _, s := range quorumtest.LockNodes(t, 3) {
		servers = append(servers, &redis.Options{Addr: s.Addr()})
	}
	locker, err := redlock.New(servers, redlock.WithMaxTTL(2*time.Hour))
	testkit.Must(t, err)
	data := redis.NewClient(servers[0]) // locks never use the data client
	g, err := gateway.New(locker, data)
	testkit.Must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	served := make(chan error, 1)
	go func() { served <- g.Serve(listener) }()
	t.Cleanup(func() {
		err := errors.Join(g.Close(), locker.Close(), data.Close())
		if ended := <-served; err != nil || !errors.Is(ended, gateway.ErrClosed) {
			t.Errorf("closing the gateway: %v, %v", err, ended)
		}
	})
	return listener.Addr().String()
}
