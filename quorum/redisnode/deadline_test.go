package redisnode_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// The test sends a batch of three operations to a paused server, which executes the batch when it resumes. The first
// operation's deadline has passed by then, so that operation must write nothing. The second operation has no deadline, and
// its key proves that the batch was delivered. The key of the third operation shows that the server has finished the batch.
func TestNotAfter_DelayedRequestWritesNothing(t *testing.T) {
	t.Parallel()
	quorumtest.WatchStalls(t).Run(t, 9, func(trial *quorumtest.Trial) {
		server, plain, node := serve(t)
		clk := clock.System()
		for _, kind := range []quorum.Kind{quorum.Acquire, quorum.Heal} {
			name := kind.String()
			warm := acquire(name + " warm")
			warm.Kind = kind
			wantVerdict(t, ask(t, node, patience, warm), quorum.Mine)

			testkit.Must(t, server.Pause())
			const timeout = 50 * time.Millisecond
			late, proof, last := acquire(name+" late"), acquire(name+" proof"), acquire(name+" last")
			late.Kind, proof.Kind, last.Kind = kind, kind, kind
			late.NotAfter = clk.Now().Add(timeout)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			answers := node.Ask(ctx, []quorum.Op{late, proof, last})
			cancel()
			for _, answer := range answers {
				wantVerdict(t, answer, quorum.Failed)
			}
			if answers[0].Slack <= 0 || answers[0].Slack > patience {
				trial.Miss(timeout/2, "slack of the failed %v = %v", kind, answers[0].Slack) // the batch may have expired unsent
				return
			}
			testkit.Eventually(t, "the deadline has passed", func() bool { return late.NotAfter.Add(answers[0].Slack).Before(clk.Now()) })
			testkit.Must(t, server.Resume())

			exists := func(key string) bool { return plain.Exists(t.Context(), key).Val() == 1 }
			testkit.Eventually(t, "the server has executed the batch", func() bool { return exists(last.Key) })
			if !exists(proof.Key) || exists(late.Key) {
				t.Errorf("%v: key without a deadline exists: %v; key past its deadline exists: %v; want true, false",
					kind, exists(proof.Key), exists(late.Key))
			}
		}
	})
}

// A stuck receiver blocks the node's read loop until free is closed. It closes entered when it begins to block.
type stuck struct {
	entered chan struct{}
	free    <-chan struct{}
}

func (s stuck) Receive(quorum.Answer) {
	close(s.entered)
	<-s.free
}

// If the client is too busy to read a reply before the request's deadline, the server is not at fault, so the request must
// not fail with an ordinary timeout. The request either gets its answer late, or fails with ErrBusy.
func TestTimeout_UnreadReplyIsDeliveredLateOrReportedAsBusy(t *testing.T) {
	t.Parallel()
	const timeout = 300 * time.Millisecond
	for _, busy := range []time.Duration{100 * time.Millisecond, 1500 * time.Millisecond} { // how long the read loop stays blocked after the deadline
		node := open(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
		wantVerdict(t, ask(t, node, patience, acquire("warm")), quorum.Mine)
		blocked, free := context.WithCancel(t.Context()) // also canceled if the test fails, or closing the node would hang
		s, b := stuck{make(chan struct{}), blocked.Done()}, newBurst(node, 1)
		node.Send(acquire("stuck"), time.Now().Add(patience), s)
		<-s.entered
		deadline := time.Now().Add(timeout)
		b.send(0, timeout, acquire("late"))
		testkit.Eventually(t, "the node has unread replies", node.Behind)
		time.Sleep(time.Until(deadline.Add(busy)))
		free()
		took := time.Since(deadline)
		b.wait(t)
		ans := b.answers[0]
		if took < time.Second/2 && ans.Verdict != quorum.Mine || ans.Verdict != quorum.Mine && !errors.Is(ans.Err, quorum.ErrBusy) {
			t.Errorf("read %v after its deadline: %+v, want Mine, or ErrBusy after a long delay", took, ans)
		}
	}
}

// The client's clock stops for a while, which to the client looks like a forward step of the server's clock. The server then
// rejects a request as Late, although the request arrived in time. The Late reply corrects the client's estimate of the
// clock offset, so a retry succeeds.
func TestNotAfter_DeadlineRejectionCorrectsClockOffsetSoRetrySucceeds(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	clk := clock.NewSkewed(clock.System())
	node, err := redisnode.New(&redis.Options{Addr: server.Addr()}, clk)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, node.Close()) })
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)

	const step, limit = 300 * time.Millisecond, 200 * time.Millisecond
	clk.SetRate(0)
	stop := time.NewTimer(step)
	<-stop.C
	clk.SetRate(1)
	op := acquire("key")
	verdicts := make(map[quorum.Verdict]int)
	testkit.Eventually(t, "an acquire succeeds", func() bool {
		op.NotAfter = clk.Now().Add(limit)
		verdict := ask(t, node, patience, op).Verdict
		verdicts[verdict]++
		return verdict == quorum.Mine
	})
	if verdicts[quorum.Late] == 0 || verdicts[quorum.Failed] > 0 {
		t.Errorf("verdicts after the step = %v, want late before mine", verdicts)
	}
}
