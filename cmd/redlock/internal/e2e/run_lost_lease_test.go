//go:build unix

package e2e

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

func TestRun_KillsCommandWhenLeaseIsLost(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	tests := map[string]struct {
		script string
		want   string // on standard output
	}{
		"the command handles SIGTERM":            {`trap 'echo asked; exit 0' TERM; echo ready; while :; do sleep 0.01; done`, "asked\n"},
		"a child that ignores SIGTERM is killed": {`(trap '' TERM; while :; do sleep 0.01; done) & echo ready; wait`, ""},
		"a stopped command handles SIGTERM":      {`trap 'echo asked; exit 0' TERM; echo ready; kill -STOP $$; while :; do sleep 0.01; done`, "asked\n"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			after := "100ms"
			if tc.want != "" { // the command exits by itself, which may be slow on a busy machine
				after = "1m"
			}
			p := f.shell(t, tc.script, "--ttl", "6s", "--kill-after", after, "--json")
			p.line(p.stdout)
			f.takeAway(t)
			// All of the command's processes share standard output, so this waits until the last one has exited.
			stdout, stderr, code := p.end()
			events := regexp.MustCompile(`"event":"\w+"`).FindAllString(stderr, -1)
			if code != cli.ExitLost || stdout != tc.want || strings.Join(events, " ") != `"event":"acquired" "event":"lost" "event":"exited"` {
				t.Errorf("exit code %d, standard output %q, want %q\n%s", code, stdout, tc.want, stderr)
			}
		})
	}
}

func TestRun_OnLostWarnKeepsCommandRunning(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	p := f.shell(t, `echo ready; read line; exit 9`, "--ttl", "6s", "--on-lost", "warn")
	p.line(p.stdout)
	f.takeAway(t)
	if warning := p.line(p.stderr); !strings.Contains(warning, "continues without the lock") {
		t.Errorf("got the warning %q, want it to say that the command continues without the lock", warning)
	}
	if _, err := io.WriteString(p.stdin, "end\n"); err != nil {
		t.Fatal(err)
	}
	p.prints(9, whatever, "")
}
