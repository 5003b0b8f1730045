package redlock_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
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
			p.HoldCommand(1, request, nodeTimeout*3/2)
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

// Each attempt writes its own random value to the lock's key, so the delayed cleanup of a failed attempt cannot delete the
// key that a later attempt has written. Libraries that use one value for all attempts of a call lose the lock in this
// scenario.
func TestAcquire_DelayedCleanupDoesNotDeleteLaterKey(t *testing.T) {
	inBubble(t, func(t *testing.T, f *fleet) {
		f.nodes = f.nodes[:1]
		var acquired, released atomic.Bool
		l := f.seen(func(n quorum.Node) quorum.Node {
			return interceptedNode{n, func(ctx context.Context, batch []quorum.Op) []quorum.Answer {
				answers := n.Ask(ctx, batch)
				switch {
				case batch[0].Kind == quorum.Acquire && !acquired.Swap(true): // the node executes the first attempt, but the reply is lost
					return failed(batch, errors.New("connection reset"))
				case batch[0].Kind == quorum.Release && !released.Swap(true): // a duplicate of the first release arrives a second later
					time.AfterFunc(time.Second, func() { n.Ask(context.Background(), batch) })
				}
				return answers
			}}
		})
		lease := mustAcquire(t, l, "job", redlock.WithoutRenewal())
		sleep(2 * time.Second)
		if f.nodesWithKeys() != 1 {
			t.Error("the release of an earlier attempt has deleted the key")
		}
		mustRelease(t, lease)
	})
}
