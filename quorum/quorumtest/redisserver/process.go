package redisserver

import (
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
)

// A launched is one run of the binary.
type launched struct {
	*process.Process
	out *process.Tail // the end of what it prints
}

// launch starts the binary, with env beside the variables of this process.
func launch(binary string, args, env []string) (*launched, error) {
	cmd, out := exec.Command(binary, args...), new(process.Tail)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.WaitDelay = time.Second // a forked child of the server may hold its output open
	p, err := process.Start(cmd)
	return &launched{p, out}, err
}

// failed adds what was tried and the process's last words to an error, unless that is nil.
func (p *launched) failed(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("redisserver: %s: %w\n%s", what, err, p.out)
}
