package connect

import (
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

func TestAskRunID_AppliesLoginTimeoutOnlyToLogin(t *testing.T) {
	proxy, err := faultproxy.Start(quorumtest.LockNodes(t, 1)[0].Addr(), 1)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = proxy.Close() })
	node, ask := &redisnode.Endpoint{Options: &redis.Options{Addr: proxy.Addr()}}, askRunID(100*ms)

	// On a busy machine, the login itself can be too slow.
	testkit.EventuallySucceeds(t, "the request waits for a slow reply after the login", func() error {
		proxy.HoldCommand(1, faultproxy.Named("info"), 200*ms)
		steps := 0
		run, absence := ask(t.Context(), node, func() { steps++ })
		return cli.ErrorIf(run == "" || absence != nil || steps != 2, "got the run ID %q and the absence %v after %d steps", run, absence, steps)
	})

	proxy.Hold(faultproxy.Both)
	if _, absence := ask(t.Context(), node, func() {}); !errors.Is(absence, errSilent) {
		t.Errorf("got the absence %v of a frozen server, want %v", absence, errSilent)
	}
}
