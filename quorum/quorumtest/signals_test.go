//go:build unix

package quorumtest_test

import (
	"os"
	"os/exec"
	"testing"
)

// ignoring is the environment variable that marks the test process that was started with SIGHUP ignored.
const ignoring = "QUORUMTEST_IGNORES_HANGUPS"

// Under nohup, child processes inherit SIGHUP as ignored, and a shell cannot trap a signal that it inherits as ignored.
// Shells that tests start must be able to trap SIGHUP, even if the test binary itself runs under nohup.
func TestChildProcess_CanTrapSIGHUPUnderNohup(t *testing.T) {
	if os.Getenv(ignoring) == "" {
		again := exec.Command("sh", "-c", `trap '' HUP; exec "$0" -test.run="$1"`, os.Args[0], "^"+t.Name()+"$")
		again.Env = append(os.Environ(), ignoring+"=1")
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("under nohup: %v\n%s", err, out)
		}
		return
	}
	out, err := exec.Command("sh", "-c", `trap 'echo heard' HUP; kill -HUP $$`).Output()
	if err != nil || string(out) != "heard\n" {
		t.Errorf("a shell that traps a hangup said %q (%v)", out, err)
	}
}
