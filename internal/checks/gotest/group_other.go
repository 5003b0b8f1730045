//go:build !unix

package gotest

import "os/exec"

// killGroupOnCancel does nothing on a system without process groups, so only the go command itself is killed.
func killGroupOnCancel(*exec.Cmd) {}
