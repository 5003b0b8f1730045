//go:build linux

package e2e

import (
	"bufio"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The Python program in the gateway guide must have stopped working before another client gets its lock through a second
// gateway, even if nothing can notify the program that the lock is lost.
func TestProveGatewayGuide_PythonHolderStopsBeforeLockExpires(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	python(t)                 // skips the test if Python is not installed
	type scenario struct {
		gateway *gatewayProcess
		holder  *exec.Cmd
	}
	tests := map[string]func(p scenario){
		"its gateway is frozen": func(p scenario) { p.gateway.signal(syscall.SIGSTOP) },
		"its gateway is killed": func(p scenario) {
			p.gateway.signal(syscall.SIGKILL)
			_, _, _ = p.gateway.end()
		},
		"the holder is paused": func(p scenario) { _ = p.holder.Process.Signal(syscall.SIGSTOP) },
	}
	for name, harm := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, data := quorumtest.LockNodes(t, 3), quorumtest.RedisServer(t)
			environ := []string{
				"REDLOCK_NODES=" + strings.Join(addresses(nodes), ","),
				"REDLOCK_DATA=redis://" + data.Addr(),
			}
			first, second := startGateway(t, environ), startGateway(t, environ)
			t.Cleanup(func() { _ = first.cmd.Process.Signal(syscall.SIGCONT) }) // a stopped process cannot exit
			// The program works for longer than the TTL, and prints a timestamp at each step.
			work := "import time\n    for i in range(30000): print(time.time_ns(), flush=True); time.sleep(0.001)"
			holder := pythonOnPage(t, first, ", ttl=5", work)
			out := must(holder.StdoutPipe())
			testkit.Must(t, holder.Start())
			lines := bufio.NewReader(out)
			if _, err := lines.ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			said := make(chan string, 1)
			go func() {
				text, _ := io.ReadAll(lines)
				said <- string(text)
			}()
			time.Sleep(6 * time.Second) // longer than the TTL
			other := second.client(t, redis.Options{ReadTimeout: 2 * time.Minute})
			wantSays(t, other, "LOCK.ACQUIRE daily_job other 60000", "0")
			harm(scenario{first, holder})
			wantSays(t, other, "LOCK.ACQUIRE daily_job other 60000 WAIT 60000", "1")
			got := time.Now()
			_ = holder.Process.Signal(syscall.SIGCONT)
			times := strings.Fields(<-said)
			_ = holder.Wait()
			if len(times) == 0 {
				t.Fatal("the holder printed no timestamps")
			}
			last, err := strconv.ParseInt(times[len(times)-1], 10, 64)
			if early := got.Sub(time.Unix(0, last)); err != nil || early < 0 {
				t.Errorf("the holder worked for %v while another client held the lock (%v)", -early, err)
			} else {
				t.Logf("the holder stopped %v before another client acquired the lock", early)
			}
			if status, _ := holder.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGALRM {
				t.Errorf("the holder exited with %v, want SIGALRM", holder.ProcessState)
			}
		})
	}
}
