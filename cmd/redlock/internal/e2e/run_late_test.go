//go:build linux

package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

func TestRun_DoesNotStartJobAfterFreezeLongerThanMinHold(t *testing.T) {
	t.Parallel()
	for name, frozenAt := range map[string]faultproxy.Match{
		"connecting": faultproxy.Named("time"),
		"acquiring":  faultproxy.Containing("nightly"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy := must(faultproxy.Start(quorumtest.LockNodes(t, 1)[0].Addr(), 1))
			defer proxy.Close()
			request := proxy.HoldCommand(1, frozenAt, 0)
			p := start(t, []string{"REDLOCK_NODES=redis://" + proxy.Addr()}, "run", "--ttl", "20s", "--min-hold", "2s", "nightly", "--", "echo", "ran")
			<-request.Caught()
			p.signal(syscall.SIGSTOP)
			request.Release()
			<-time.After(3 * time.Second)
			p.signal(syscall.SIGCONT)
			p.prints(cli.ExitNotAcquired, "", "not acquired")
		})
	}
}
