package suites

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// redisPy runs redis-py's own lock tests against a gateway. It takes them from the checkout in the environment variable
// REDIS_PY, and needs Python with pytest.
var redisPy = suite{
	name: "redis-py, through the gateway",
	prepare: func(t *testing.T) (version string, tests []foreignTest) {
		checkout := os.Getenv("REDIS_PY")
		if checkout == "" {
			return "left out: REDIS_PY names no checkout", nil
		}
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "tests"), 0o700); err != nil {
			t.Fatal(err)
		}
		for name, from := range map[string]string{
			"__init__.py": os.DevNull, "conftest.py": "testdata/conftest.py", "test_lock.py": filepath.Join(checkout, "tests", "test_lock.py"),
		} {
			text, err := os.ReadFile(from)
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, "tests", name), text, 0o600)
			}
			testkit.Must(t, err)
		}
		env := append(os.Environ(), "PYTHONPATH="+checkout, "PYTHONDONTWRITEBYTECODE=1", "GATEWAY="+startGateway(t))
		run := func(python string, args ...string) (string, error) {
			cmd := exec.CommandContext(t.Context(), python, args...)
			cmd.Dir, cmd.Env = dir, env
			out, err := cmd.CombinedOutput()
			return string(out), err
		}
		python := "/usr/bin/python3" // Debian installs pytest for this interpreter, even if PATH has another one
		version, err := run(python, "-c", "import pytest, redis; print(redis.__version__)")
		if err != nil {
			python = "python3"
			version, err = run(python, "-c", "import pytest, redis; print(redis.__version__)")
		}
		if err != nil {
			t.Fatalf("REDIS_PY=%s: %v\n%s", checkout, err, version)
		}
		output, _ := run(python, "-m", "pytest", "-v", "-p", "no:cacheprovider", "tests/test_lock.py") // any failed test is an error; the output is parsed instead
		for _, test := range regexp.MustCompile(`(?m)^tests/test_lock.py::\w+::(\w+) (\w+)`).FindAllStringSubmatch(output, -1) {
			tests = append(tests, foreignTest{test[1], func(context.Context) ([]byte, error) {
				if test[2] == "PASSED" {
					return nil, nil
				}
				_, why, _ := strings.Cut(output, "."+test[1]+" _")
				why, _, _ = strings.Cut(why, "\n___")
				return []byte(why), fmt.Errorf("pytest: %s", test[2])
			}})
		}
		if len(tests) == 0 {
			t.Fatal(output)
		}
		return strings.TrimSpace(version), tests
	},
	expectedFailures: map[string]documentedDifference{
		"test_lock":                          expiryRequired,
		"test_lock_token":                    expiryRequired,
		"test_lock_token_thread_local_false": expiryRequired,
		"test_extending_lock_with_no_timeout_raises_error":                   expiryRequired,
		"test_reacquiring_lock_with_no_timeout_raises_error":                 expiryRequired,
		"test_context_manager_reacquiring_lock_with_no_timeout_raises_error": expiryRequired,
		"test_reacquire_lock": expiryRequired,
		"test_context_manager_raises_when_locked_not_acquired":               noOtherData,
		"test_releasing_lock_no_longer_owned_raises_error":                   noOtherData,
		"test_extending_lock_no_longer_owned_raises_error":                   noOtherData,
		"test_reacquiring_lock_no_longer_owned_raises_error":                 noOtherData,
		"test_context_manager_reacquiring_lock_no_longer_owned_raises_error": noOtherData,
		"test_lock_error_gives_correct_lock_name":                            noOtherData,
	},
}

// expiryRequired explains the failure of tests that use a lock without a timeout, or PEXPIRE. The gateway refuses both.
// testdata/conftest.py gives such locks a timeout, which these tests notice.
var expiryRequired = documentedDifference{page: librariesGuide, quotation: "A lock without an expiry"}
