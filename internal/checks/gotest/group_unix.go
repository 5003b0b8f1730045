//go:build unix

package gotest

import (
	"os/exec"
	"syscall"
)

// killGroupOnCancel gives cmd a process group, because the go command does not pass signals on to its children.
func killGroupOnCancel(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
