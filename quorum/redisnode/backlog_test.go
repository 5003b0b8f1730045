package redisnode_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// acquires returns acquires of different keys, each with a TTL of its own.
func (c *groupClient) acquires(count int) []quorum.Op {
	ops := make([]quorum.Op, count)
	for i := range ops {
		ops[i] = quorum.Op{Kind: quorum.Acquire, Key: fmt.Sprint("key:", i), Value: "value", TTL: time.Duration(i+1) * time.Hour, Guard: c.guard}
	}
	return ops
}

// waits returns how many WAIT commands the node has written.
func (c *laneClient) waits() (count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.taps {
		w.mu.Lock()
		count += bytes.Count(w.written, []byte("\r\nWAIT\r\n"))
		w.mu.Unlock()
	}
	return count
}

// Each operation has its own parameter set, and the plan of one script call can number only about 200 of those.
func TestProveGroup_ConfirmsBacklogWithOneWait(t *testing.T) {
	t.Parallel()
	c := newTappedClient(t, nil)
	ops := c.acquires(2048)
	var answers []quorum.Answer
	var waits int
	testkit.Eventually(t, "the replica confirms in time", func() bool {
		before := c.waits()
		answers = askAll(t, c.node, ops)
		waits = c.waits() - before
		return !slices.ContainsFunc(answers, func(a quorum.Answer) bool { return !a.Answered() || a.Resent })
	})
	if waits != 1 {
		t.Errorf("the node has sent WAIT %d times, want once", waits)
	}
	for i, op := range ops {
		wantVerdict(t, answers[i], quorum.Mine)
		if left := c.primary.Client.PTTL(t.Context(), op.Key).Val(); left > op.TTL || left < op.TTL-time.Hour/2 {
			t.Fatalf("%s expires in %v, want %v", op.Key, left, op.TTL)
		}
		if i > 0 && answers[i].NodeTime != answers[i-1].NodeTime != (i%128 == 0) {
			t.Fatalf("answers %d and %d have the server times %v and %v, want the time of each script call",
				i-1, i, answers[i-1].NodeTime, answers[i].NodeTime)
		}
	}
}

// newRestrictedClient returns a client whose Redis user may not access the key "forbidden".
func newRestrictedClient(t *testing.T) *laneClient {
	quorumtest.NeedsRedis(t, 6, 0, "ACLs")
	return newTappedClient(t, func(c *laneClient, opts *redis.Options) {
		testkit.Must(t, c.primary.Do(t.Context(), "ACL", "SETUSER", "lock", "on", ">s3cret", "~held", "~key:*", "~redlock:*", "+@all"))
		opts.Username, opts.Password = "lock", "s3cret"
	})
}

func TestProveGroup_ResendsWholeBatchIfOneCallIsRejected(t *testing.T) {
	t.Parallel()
	c := newRestrictedClient(t)
	const forbidden = 200
	ops := c.acquires(300)
	ops[forbidden].Key = "forbidden"
	var others []quorum.Answer
	testkit.Eventually(t, "only the forbidden key fails", func() bool {
		answers := askAll(t, c.node, ops)
		wantVerdict(t, answers[forbidden], quorum.Failed)
		others = slices.Delete(answers, forbidden, forbidden+1)
		return !slices.ContainsFunc(others, func(a quorum.Answer) bool { return !a.Answered() })
	})
	for i, answer := range others {
		if answer.Verdict != quorum.Mine || !answer.Resent {
			t.Fatalf("answer %d is %+v, want a grant that is marked as resent", i, answer)
		}
	}
}

// The first call of the batch stores a key, and the second is rejected. The acquire is too late when it is resent, but the
// verdict Late would say that nothing was written.
func TestProveGroup_LeavesResentAcquireInDoubtIfItIsLate(t *testing.T) {
	t.Parallel()
	c := newRestrictedClient(t)
	ops := c.acquires(129)
	ops[128].Key = "forbidden"
	c.replicas[0].StallReplication() // the resend follows the first WAIT, which takes 800 ms
	testkit.Eventually(t, "the first execution is in time", func() bool {
		ops[0].NotAfter = clock.System().Now().Add(400 * time.Millisecond)
		answer := askAll(t, c.node, ops)[0]
		stored := c.primary.Client.Del(t.Context(), ops[0].Key).Val() == 1
		if stored && (answer.Answered() || errors.Is(answer.Err, quorum.ErrUnsent)) {
			t.Fatalf("the key was stored, but the answer is %+v", answer)
		}
		return stored
	})
}
