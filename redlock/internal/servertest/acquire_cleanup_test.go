package servertest_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/redlock"
)

// A failed attempt leaves no key on any reachable server, whether its replies are lost or its requests arrive late.
func TestTryAcquire_FailedAttemptLeavesNoKeysOnRedis(t *testing.T) {
	// Not parallel: the outcome depends on which requests beat the node timeout.
	const nodeTimeout = 500 * time.Millisecond // with the default TTL
	faults := map[string]struct {
		kind   faultproxy.Fault
		inject func(p *faultproxy.Proxy, request faultproxy.Match)
	}{
		"the replies are lost": {faultproxy.ReplyDropped, func(p *faultproxy.Proxy, request faultproxy.Match) {
			p.DropReply(1, request, faultproxy.ThenReset)
		}},
		"the replies never come": {faultproxy.ReplyDropped, func(p *faultproxy.Proxy, request faultproxy.Match) {
			p.DropReply(1, request, faultproxy.ThenSilence)
		}},
		"the requests arrive after the cleanup": {faultproxy.CommandHeld, func(p *faultproxy.Proxy, request faultproxy.Match) {
			p.HoldCommand(1, request, 3*nodeTimeout) // so long that the timeout comes first even after a stall
		}},
	}
	for what, fault := range faults {
		t.Run(what, func(t *testing.T) {
			lab := newLab(t, 3)
			for _, proxy := range lab.proxies[:2] {
				fault.inject(proxy, faultproxy.Containing("job"))
			}
			_, err := lab.locker().TryAcquire(t.Context(), "job")
			wantIs(t, "TryAcquire", err, redlock.ErrNoQuorum)
			lab.awaitFree("job", redlock.DefaultTTL*3/4)
			for _, proxy := range lab.proxies[:2] {
				if proxy.Count(fault.kind) == 0 {
					t.Error("the proxy injected no fault, so the test shows nothing")
				}
			}
		})
	}
}
