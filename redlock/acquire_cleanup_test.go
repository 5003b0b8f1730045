package redlock_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
)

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
