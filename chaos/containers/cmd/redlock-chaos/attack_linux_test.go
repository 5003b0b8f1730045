package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/containers"
	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// fakeDocker puts a fake docker command first on the PATH. The returned function lists the calls that changed something.
func fakeDocker(t *testing.T) (calls func() string) {
	t.Helper()
	folder := t.TempDir()
	log := filepath.Join(folder, "calls")
	script := `#!/bin/sh
for name; do :; done
echo "WARNING: Error loading config file" >&2
if [ $name = unreachable ] && [ -e ` + log + ` ]; then echo "dial unix docker.sock: connect: no such file or directory" >&2; exit 1; fi
if [ $name = removed ] && [ -e ` + log + ` ]; then echo "Error: No such container: $name" >&2; exit 1; fi
case "$*" in
"inspect "*gone*) echo "Error: No such container: $name"; exit 1 ;;
"inspect "*) echo '[{"Name":"/'${name%%-by-id}'","HostConfig":{"AutoRemove":'$([ $name = brief ] && echo true || echo false)'},
	"State":{"Running":'$([ $name = stopped ] && echo false || echo true)'},"NetworkSettings":{"Networks":{"net":{"Aliases":["redis"],"IPAMConfig":{"IPv4Address":"10.1.2.3"}}}}}]' ;;
*broken*) echo no such thing; exit 1 ;;
*) echo "$*" >>` + log + ` ;;
esac
`
	if err := os.WriteFile(filepath.Join(folder, "docker"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", folder+":"+os.Getenv("PATH"))
	t.Setenv("TMPDIR", folder)
	return func() string {
		text, _ := os.ReadFile(log) // the log file does not exist before the first call
		return string(text)
	}
}

func TestAttack_InjectsAndUndoesContainerFaults(t *testing.T) {
	for fault, want := range map[string]string{
		"pause":      "pause web\nunpause web\n",
		"kill":       "kill web\nstart web\n",
		"restart":    "restart web\nstart web\n",
		"disconnect": "network disconnect net web\nnetwork connect --alias redis --ip 10.1.2.3 net web\n",
	} {
		calls := fakeDocker(t)
		code, stdout, stderr := runCLI(t, "attack", "--for", "1ms", fault, "container:web")
		if code != 0 || calls() != want {
			t.Errorf("%s: exit code %d, and docker was asked for\n%swant\n%s%s%s", fault, code, calls(), want, stdout, stderr)
		}
	}
}

// If one target is invalid, no target is touched. If a fault fails partway, the part that took effect is undone.
func TestAttack_ReportsErrorsAndUndoesPartialFault(t *testing.T) {
	for name, tc := range map[string]struct {
		args       []string
		code       int
		says, does string
	}{
		"no fault":                              {nil, exitUsage, "want a fault and at least one target", ""},
		"an unknown target":                     {[]string{"pause", "container:web", "web"}, exitUsage, "want a target", ""},
		"an option for Docker":                  {[]string{"pause", "container:web", "container:-f"}, exitUsage, "want a target", ""},
		"an unknown fault":                      {[]string{"freeze", "container:web"}, exitUsage, "want one of pause, kill", ""},
		"this process":                          {[]string{"pause", fmt.Sprintf("pid:%d", os.Getpid())}, exitUsage, "want a process ID", ""},
		"all processes":                         {[]string{"kill", "pid:-1"}, exitUsage, "want a target", ""},
		"a container that is down":              {[]string{"pause", "container:web", "container:stopped"}, exitFailed, "stopped or paused", ""},
		"a container that does not exist":       {[]string{"pause", "container:gone"}, exitFailed, "no such container", ""},
		"a name that is another container's ID": {[]string{"pause", "container:web-by-id"}, exitFailed, "no such container", ""},
		"a container that a kill would remove":  {[]string{"kill", "container:web", "container:brief"}, exitFailed, "--rm", ""},
		"the second fault fails":                {[]string{"pause", "container:web", "container:broken"}, exitFailed, "no such thing", "pause web\nunpause web\n"},
		"a target named twice":                  {[]string{"pause", "container:web", "container:web"}, exitUsage, "named twice", ""},
		"a negative duration":                   {[]string{"--for", "-1s", "pause", "container:web"}, exitUsage, "cannot last", ""},
		"a check that is missing":               {[]string{"--check", "./missing.sh 1", "pause", "container:web"}, exitUsage, "missing.sh", ""},
		"a history that is missing":             {[]string{"--history", "missing.log", "pause", "container:web"}, exitFailed, "missing.log", ""},
		"a check that cannot run":               {[]string{"--check", "A=1 ./missing.sh", "pause", "container:web"}, exitFailed, "could not run", "pause web\nunpause web\n"},
		"a check that forges a line":            {[]string{"--check", `printf 'x\033[2J\nok'; exit 1`, "pause", "container:web"}, exitBroken, `x\x1b[2J\nok`, "pause web\nunpause web\n"},
		"an engine that goes away":              {[]string{"pause", "container:unreachable"}, exitFailed, "still in effect", "pause unreachable\n"},
		"a container that goes away":            {[]string{"pause", "container:removed"}, exitFailed, "cannot be restored", "pause removed\n"},
		"a check that finds damage":             {[]string{"--check", "echo charged twice; exit 1", "pause", "container:web"}, exitBroken, "charged twice", "pause web\nunpause web\n"},
	} {
		calls := fakeDocker(t)
		code, stdout, stderr := runCLI(t, append([]string{"attack", "--for", "1ms"}, tc.args...)...)
		if code != tc.code || !strings.Contains(stdout+stderr, tc.says) || calls() != tc.does {
			t.Errorf("%s: exit code %d, want %d, %q in\n%s%sand docker asked for\n%s", name, code, tc.code, tc.says, stdout, stderr, calls())
		}
	}
}

// With --history, attack checks the service's lock log for the time of the attack, and the report page shows the leases
// beside the fault.
func TestAttack_HistoryFlagChecksServiceLockLogForViolations(t *testing.T) {
	fakeDocker(t)
	line := func(after time.Duration, client, event string) string {
		return fmt.Sprintf(`{"time":"<%v>","client":%q,"event":%q,"lock":"job","ttl":1}`+"\n", after, client, event)
	}
	// history replaces the time offsets in the lines by real timestamps. It is called just before each attack, because the
	// attack command ignores events that are more than ten seconds older than the attack.
	history := func(lines string) (path string) {
		now := time.Now()
		return write(t, "history", regexp.MustCompile(`<.*?>`).ReplaceAllStringFunc(lines, func(text string) string {
			after, _ := time.ParseDuration(strings.Trim(text, "<>")) // cannot fail, because the function line formatted this duration
			return now.Add(after).Format(time.RFC3339Nano)
		}))
	}
	long := line(-time.Hour, "former worker", "granted") + line(-time.Hour, "former worker", "released") + line(-time.Minute, "worker 1", "granted")
	now := line(time.Second, "worker 2", "granted") + line(2*time.Second, "worker 1", "released") + line(3*time.Second, "worker 2", "released")
	folder := t.TempDir()
	// A loss that is logged as the pause ends is no evidence. So the late loss is far from the attack, however slowly that starts.
	for name, tc := range map[string]struct {
		history string
		code    int
		says    string
	}{
		"held twice":                  {long + now, exitBroken, "worker 1 and worker 2 both held"},
		"held once":                   {long + line(0, "worker 1", "valid"), 0, "ok: mutual-exclusion"},
		"a line that is wrong":        {long + line(0, "worker 1", "valid") + `{"event":"valid"` + "\n", exitFailed, "cannot tell: 1 line invalid or ambiguous"},
		"no tokens":                   {long + line(0, "worker 1", "valid"), 0, "not checked: token-order"},
		"a loss noticed late":         {line(0, "worker 1", "granted") + line(0, "worker 1", "valid") + line(time.Second, "worker 2", "granted") + line(time.Hour, "worker 1", "lost"), exitFailed, "cannot tell: mutual-exclusion"},
		"nothing but grants":          {line(0, "worker 1", "granted") + line(0, "worker 2", "granted"), exitFailed, "how long a lock was held"},
		"releases only long ago":      {line(-time.Hour, "worker 2", "granted") + line(-time.Hour, "worker 2", "released") + line(0, "worker 1", "granted") + line(0, "worker 2", "granted"), exitFailed, "how long a lock was held"},
		"no events during the attack": {line(-time.Hour, "former worker", "granted"), exitFailed, "during the attack"},
	} {
		junit := filepath.Join(t.TempDir(), "junit.xml")
		code, stdout, stderr := runCLI(t, "attack", "--for", "1ms", "--history", history(tc.history), "--out", folder, "--junit", junit, "pause", "container:web")
		if text, err := os.ReadFile(junit); err == nil && bytes.Contains(text, []byte("<failure")) != (code != 0) {
			t.Errorf("%s: exit code %d, but for CI it writes\n%s", name, code, text)
		}
		if code != tc.code || !strings.Contains(stdout+stderr, tc.says) {
			t.Errorf("%s: exit code %d, want %d, and %q in\n%s%s", name, code, tc.code, tc.says, stdout, stderr)
		}
	}
	runCLI(t, "attack", "--for", "1ms", "--history", history(long+now), "--out", folder, "pause", "container:web")
	page, err := os.ReadFile(filepath.Join(folder, pageName))
	for _, untrue := range []string{"new servers", "A proxy", "one machine"} {
		if bytes.Contains(page, []byte(untrue)) {
			t.Errorf("the page of an attack says %q", untrue)
		}
	}
	if err != nil || !bytes.Contains(page, []byte("worker 1")) || !bytes.Contains(page, []byte("container:web")) || bytes.Contains(page, []byte("former worker")) {
		t.Errorf("the page does not show who had locks during the attack, and its target, or shows more: %v", err)
	}
	if code, _, stderr := runCLI(t, "attack", "--out", folder, "pause", "container:web"); code != exitUsage {
		t.Errorf("a page without a history: exit code %d, %s", code, stderr)
	}
}

// If the attack command is killed, its fault on a real container is still undone. Another container in the same network is
// unaffected, and reaches the target by its alias again.
func TestAttack_ContainerFaultIsUndoneIfAttackCommandIsKilled(t *testing.T) {
	if err := containers.Available(t.Context()); err != nil {
		testkit.SkipOutsideCI(t, "this test needs a Docker Engine: %v", err)
	}
	if err := containers.Prepare(); err != nil {
		t.Fatal(err)
	}
	image, err := containers.Image(t.Context(), func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	docker := func(args ...string) string {
		out, err := exec.Command("docker", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("docker %q: %v: %s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	own := fmt.Sprintf("redlock-attack-%d", os.Getpid())
	victim, neighbour := own+"-victim", own+"-neighbour"
	docker("network", "create", own)
	t.Cleanup(func() { docker("network", "rm", own) })
	for _, name := range []string{victim, neighbour} {
		docker("run", "-d", "--name", name, "--network", own, "--network-alias", "alias-of-"+name, image, "redis-server", "--protected-mode", "no")
		t.Cleanup(func() { docker("rm", "-fv", name) })
	}
	state := func(name string) string {
		return docker("inspect", "-f", "{{.State.Status}} {{.State.StartedAt}} {{len .NetworkSettings.Networks}}", name)
	}
	t.Setenv("TMPDIR", t.TempDir())
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	quiet := state(neighbour)
	for fault, hit := range map[string]func(before, now string) bool{
		"pause":      func(_, now string) bool { return strings.HasPrefix(now, "paused") },
		"kill":       func(_, now string) bool { return strings.HasPrefix(now, "exited") },
		"restart":    func(before, now string) bool { return strings.HasPrefix(now, "running") && now != before },
		"disconnect": func(_, now string) bool { return strings.HasSuffix(now, " 0") },
	} {
		before := state(victim)
		attack := exec.Command(self, "attack", "--for", "10m", fault, "container:"+victim)
		if err := attack.Start(); err != nil {
			t.Fatal(err)
		}
		await(t, fault, func() bool { return hit(before, state(victim)) })
		_ = attack.Process.Kill()
		_ = attack.Wait()
		await(t, "the end of "+fault, func() bool {
			out, _ := exec.Command("docker", "exec", neighbour, "redis-cli", "-h", "alias-of-"+victim, "ping").CombinedOutput()
			return strings.HasPrefix(string(out), "PONG")
		})
		if now := state(neighbour); now != quiet {
			t.Errorf("%s: the other container was %s, and is %s", fault, quiet, now)
		}
	}
}

func TestAttack_ReportsKilledProcessAsNotRestarted(t *testing.T) {
	fakeDocker(t)
	victim := exec.CommandContext(t.Context(), "sleep", "600")
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	code, stdout, stderr := runCLI(t, "attack", "--for", "1ms", "kill", fmt.Sprintf("pid:%d", victim.Process.Pid))
	if code != 0 || !strings.Contains(stdout, "not restarted") || strings.Contains(stdout, "undone") {
		t.Fatalf("exit code %d\n%s%s", code, stdout, stderr)
	}
	if err := victim.Wait(); err == nil {
		t.Error("the process was not killed")
	}
}

// stopped reports whether a process is paused.
func stopped(t *testing.T, pid int) bool {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(text, []byte(") T "))
}

// await is like testkit.Eventually, but polls less often, because some conditions run a docker command.
func await(t *testing.T, what string, is func() bool) {
	t.Helper()
	for range 600 {
		if is() {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatalf("%s: not within half a minute", what)
}

// If the attack command is killed, its guard process resumes the paused target. If the guard is killed too, the next attack
// command reports the target, and --undo resumes it.
func TestAttack_PausedProcessIsResumedIfAttackCommandIsKilled(t *testing.T) {
	fakeDocker(t)
	victim := exec.Command("sleep", "600")
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = victim.Process.Kill()
		_ = victim.Wait()
	})
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	attack := func() *exec.Cmd {
		cmd := exec.Command(self, "attack", "--for", "10m", "pause", fmt.Sprintf("pid:%d", victim.Process.Pid))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		await(t, "the target is paused", func() bool { return stopped(t, victim.Process.Pid) })
		return cmd
	}
	first := attack()
	_ = first.Process.Kill()
	_ = first.Wait()
	await(t, "the guard resumes the target", func() bool { return !stopped(t, victim.Process.Pid) })

	second := attack()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", second.Process.Pid))
	if err != nil || len(threads) == 0 {
		testenv.Skipf(t, "this kernel does not tell the children of a process")
	}
	var children []byte
	for _, thread := range threads {
		own, _ := os.ReadFile(thread) // a thread may have ended
		children = append(children, own...)
	}
	_ = second.Process.Signal(syscall.SIGSTOP) // otherwise the attack would undo the fault when its guard dies
	for child := range strings.FieldsSeq(string(children)) {
		if pid, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	_ = second.Process.Kill()
	_ = second.Wait()
	want := fmt.Sprintf("left behind by an earlier attack: pid:%d", victim.Process.Pid)
	await(t, "the next attack reports the paused target", func() bool {
		_, stdout, _ := runCLI(t, "attack")
		return strings.Contains(stdout, want)
	})
	if code, stdout, stderr := runCLI(t, "attack", "--undo"); code != 0 || !strings.Contains(stdout, want) || stopped(t, victim.Process.Pid) {
		t.Errorf("--undo: exit code %d\n%s%s", code, stdout, stderr)
	}
	if _, stdout, _ := runCLI(t, "attack"); stdout != "" {
		t.Errorf("attack printed %q after --undo, want nothing", stdout)
	}
}
