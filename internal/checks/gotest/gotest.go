// Package gotest runs go test so that its caller can stop it at any moment, without leaving processes or files behind.
package gotest

import (
	"context"
	"os"
	"os/exec"
	"time"
)

// Run runs go test with args in dir, with additions to the environment, and returns all its output. If ctx is canceled, Run
// kills the go command, its compilers and its test binaries, and removes their temporary files.
func Run(ctx context.Context, dir string, environ []string, args ...string) (string, error) {
	temp, err := os.MkdirTemp("", "go")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(temp) //nolint:errcheck // a leftover temporary folder does not change the result
	// Some tests start servers as another user.
	if err := os.Chmod(temp, os.ModeSticky|0o777); err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, "go", append([]string{"test", "-vet=off"}, args...)...)
	cmd.Dir = dir
	// By default, the race detector sleeps for a second before a program exits.
	cmd.Env = append(cmd.Environ(), "TMPDIR="+temp, "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	cmd.Env = append(cmd.Env, environ...)
	cmd.WaitDelay = 10 * time.Second // a child of a killed test can keep the output open
	killGroupOnCancel(cmd)
	out, err := cmd.CombinedOutput()
	return string(out), err
}
