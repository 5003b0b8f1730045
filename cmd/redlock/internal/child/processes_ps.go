//go:build unix && !linux

package child

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// Processes returns all processes as ps lists them. It returns none if that fails.
func Processes() (list []Process) {
	for line := range strings.Lines(ps("-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=")) {
		p, state := Process{}, ""
		if _, err := fmt.Sscan(line, &p.ID, &p.Parent, &p.group, &state); err == nil {
			p.Exited = strings.HasPrefix(state, "Z")
			list = append(list, p)
		}
	}
	return list
}

// isStopped reports whether a signal has stopped a process.
func isStopped(pid int) bool {
	return strings.HasPrefix(strings.TrimSpace(ps("-o", "stat=", "-p", strconv.Itoa(pid))), "T")
}

// ps returns the output of ps, which is empty if ps fails.
func ps(args ...string) string {
	cmd := exec.Command("ps", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a separate process group shields ps from Ctrl-Z and Ctrl-C
	out, _ := cmd.Output()
	return string(out)
}

// A tracker remembers the processes and process groups of the command that Child.running found last time. An orphan is
// recognized only if it, or its group, was found before its parent exited. Membership in redlock's own group proves nothing,
// because that group also contains unrelated processes.
type tracker struct {
	mu          sync.Mutex
	ids, groups map[int]bool
	closed      chan struct{} // closed when redlock no longer supervises the command
}

// running returns all running processes of the command, as far as they are known.
func (c *Child) running() []Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups == nil {
		c.ids, c.groups = map[int]bool{c.pid: true}, map[int]bool{c.pid: true}
	}
	own := syscall.Getpgrp()
	found := Descendants(Processes(), func(p Process) bool {
		return p.group == own && c.ids[p.ID] || p.group != own && (c.groups[p.group] || p.ID == c.pid && !c.hasExited())
	})
	c.ids, c.groups = map[int]bool{}, map[int]bool{}
	for _, p := range found {
		c.ids[p.ID], c.groups[p.group] = true, true
	}
	return found
}

// exitOf returns the exit code that a shell would report for state, and reports whether a signal killed the process.
func exitOf(state *os.ProcessState) (code int, signalled bool) {
	return exitCodeOf(state.Sys().(syscall.WaitStatus))
}
