package redisnode_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A burst sends operations without waiting, and collects their answers.
type burst struct {
	node    *redisnode.Node
	left    sync.WaitGroup
	answers []quorum.Answer
}

func newBurst(node *redisnode.Node, size int) *burst {
	return &burst{node: node, answers: make([]quorum.Answer, size)}
}

// send sends the i-th operation.
func (b *burst) send(i int, timeout time.Duration, op quorum.Op) {
	b.left.Add(1)
	b.node.Send(op, time.Now().Add(timeout), burstSlot{b, i})
}

// A burstSlot receives the answer to one operation of a burst.
type burstSlot struct {
	burst *burst
	i     int
}

// Receive stores the answer.
func (p burstSlot) Receive(a quorum.Answer) {
	p.burst.answers[p.i] = a
	p.burst.left.Done()
}

// wait waits for all answers, and fails the test if they take twice as long as patience.
func (b *burst) wait(t *testing.T) {
	t.Helper()
	all := make(chan struct{})
	go func() {
		b.left.Wait()
		close(all)
	}()
	giveUp := time.NewTimer(2 * patience)
	defer giveUp.Stop()
	select {
	case <-all:
	case <-giveUp.C:
		t.Fatal("some requests are never answered")
	}
}

// number returns the integer that pattern captures in the output of INFO or CLIENT, or 0 if there is no match.
func number(t *testing.T, text, pattern string) int {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if found == nil {
		return 0
	}
	n, err := strconv.Atoi(found[1])
	testkit.Must(t, err)
	return n
}

func scriptCalls(t *testing.T, plain *redis.Client) int {
	t.Helper()
	text, err := plain.Info(t.Context(), "commandstats").Result()
	testkit.Must(t, err)
	return number(t, text, `cmdstat_evalsha:calls=(\d+)`)
}

func connections(t *testing.T, plain *redis.Client) int {
	t.Helper()
	text, err := plain.Info(t.Context(), "stats").Result()
	testkit.Must(t, err)
	return number(t, text, `total_connections_received:(\d+)`)
}

// Requests that arrive while the server is busy are combined into a few script calls, and each gets its own answer.
func TestBatching_CombinesConcurrentRequests(t *testing.T) {
	t.Parallel()
	server, plain, node := serve(t)
	wantVerdict(t, ask(t, node, patience, acquire("warm")), quorum.Mine)
	const all = 2000
	_, err := plain.Pipelined(t.Context(), func(held redis.Pipeliner) error {
		for i := 1; i < all; i += 2 {
			held.Set(t.Context(), fmt.Sprint("key ", i), fmt.Sprint("holder ", i), time.Hour)
		}
		return nil
	})
	testkit.Must(t, err)
	before := scriptCalls(t, plain)
	testkit.Must(t, server.Pause())
	b := newBurst(node, all)
	for i := range all {
		b.send(i, patience, acquire(fmt.Sprint("key ", i)))
	}
	testkit.Must(t, server.Resume())
	b.wait(t)
	for i, answer := range b.answers {
		if i%2 == 0 && answer.Verdict != quorum.Mine || i%2 == 1 && answer.Holder != fmt.Sprint("holder ", i) {
			t.Fatalf("answer %d = %+v, want Mine for a free key, or the key's own holder", i, answer)
		}
	}
	if calls := scriptCalls(t, plain) - before; calls > all/20 {
		t.Errorf("%d operations took %d script calls, want at most one call per 20 operations", all, calls)
	}
}

// Sequential requests each get their own script call: a request never waits for others to fill a batch.
func TestBatching_SendsAtOnceToIdleServer(t *testing.T) {
	t.Parallel()
	_, plain, node := serve(t)
	wantVerdict(t, ask(t, node, patience, acquire("warm")), quorum.Mine)
	before := scriptCalls(t, plain)
	for i := range 50 {
		wantVerdict(t, ask(t, node, patience, acquire(fmt.Sprint("key ", i))), quorum.Mine)
	}
	if calls := scriptCalls(t, plain) - before; calls != 50 {
		t.Errorf("50 requests took %d script calls, want 50", calls)
	}
}

// Requests to a distant server are pending because they are in transit. A few of them must not wait for each other.
func TestBatching_SendsAtOnceToDistantServer(t *testing.T) {
	t.Parallel()
	server, plain, _ := serve(t)
	proxy := startProxy(t, server)
	proxy.Delay(faultproxy.Both, time.Millisecond, 0)
	node := open(t, &redis.Options{Addr: proxy.Addr()})
	wantVerdict(t, ask(t, node, patience, acquire("warm")), quorum.Mine)
	const all = 20
	// Requests do share a call if another goroutine is descheduled while it writes, so the test may need a second try.
	testkit.Eventually(t, "each request gets its own script call", func() bool {
		before := scriptCalls(t, plain)
		testkit.Must(t, server.Pause())
		b := newBurst(node, all)
		for i := range all {
			b.send(i, patience, acquire(fmt.Sprint("key ", i)))
		}
		testkit.Must(t, server.Resume())
		b.wait(t)
		return scriptCalls(t, plain)-before == all
	})
}

// An acquire that is sent after a release of the same key must find the key free. The order must also be preserved when the
// server rejects the first batch with NOSCRIPT and the node has to resend that batch.
func TestBatching_PreservesOrderPerKey(t *testing.T) {
	t.Parallel()
	_, plain, node := serve(t)
	for round := range 5 {
		testkit.Must(t, plain.ScriptFlush(t.Context()).Err())
		const names = 300
		b := newBurst(node, 3*names)
		for step := range 3 {
			for i := range names {
				op := acquire(fmt.Sprint("round ", round, " name ", i))
				switch step {
				case 1:
					op.Kind, op.TTL, op.Announce = quorum.Release, 0, i%2 == 0 // announcing releases may be moved to the front of a batch
				case 2:
					op.Value = "the next"
				}
				b.send(step*names+i, patience, op)
			}
		}
		b.inARow(t, acquire(fmt.Sprint("round ", round, " in a row")))
		b.wait(t)
		for i, answer := range b.answers {
			if answer.Verdict != quorum.Mine {
				t.Fatalf("round %d, operation %d = %+v, want Mine", round, i, answer)
			}
		}
	}
}

// inARow sends alternating acquires and releases of one key. They all succeed only if they run in order.
func (b *burst) inARow(t *testing.T, op quorum.Op) {
	t.Helper()
	const turns = 20
	row := newBurst(b.node, 2*turns)
	for i := range turns {
		op.Value = fmt.Sprint("turn ", i)
		row.send(2*i, patience, op)
		release := op
		release.Kind, release.TTL, release.Announce = quorum.Release, 0, true
		row.send(2*i+1, patience, release)
	}
	row.wait(t)
	for i, answer := range row.answers {
		if answer.Verdict != quorum.Mine {
			t.Errorf("operation %d on one key = %+v, want Mine", i, answer)
		}
	}
}

// Releases in one batch check each key's value and type just as a single release does.
func TestBatchedReleases_CheckEachKeysOwner(t *testing.T) {
	t.Parallel()
	_, plain, node := serve(t)
	tests := map[string]struct {
		// keys with one-letter names hold the releasing client's value; the other names describe the key's state
		keys []string
		want []quorum.Verdict
	}{
		"all held":              {[]string{"a", "b", "c"}, []quorum.Verdict{quorum.Mine, quorum.Mine, quorum.Mine}},
		"one twice":             {[]string{"a", "b", "a"}, []quorum.Verdict{quorum.Mine, quorum.Mine, quorum.Free}},
		"one gone":              {[]string{"a", "gone", "c"}, []quorum.Verdict{quorum.Mine, quorum.Free, quorum.Mine}},
		"one has another owner": {[]string{"a", "b", "theirs"}, []quorum.Verdict{quorum.Mine, quorum.Mine, quorum.Other}},
		"one that is a list":    {[]string{"a", "list", "c"}, []quorum.Verdict{quorum.Mine, quorum.Failed, quorum.Mine}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			testkit.Must(t, plain.FlushAll(t.Context()).Err())
			testkit.Must(t, plain.Set(t.Context(), "theirs", "somebody", time.Minute).Err())
			testkit.Must(t, plain.RPush(t.Context(), "list", "x").Err())
			batch := make([]quorum.Op, len(tc.keys))
			for i, key := range tc.keys {
				batch[i] = quorum.Op{Kind: quorum.Release, Key: key, Value: "mine", Announce: true}
				if len(key) == 1 {
					testkit.Must(t, plain.Set(t.Context(), key, "mine", time.Minute).Err())
				}
			}
			wantVerdicts(t, node, batch, tc.want...)
			if left := plain.Keys(t.Context(), "*").Val(); len(left) != 2 {
				t.Errorf("left %q, want the keys of others", left)
			}
		})
	}
}

// Redis rejects a whole script call if the user's ACL forbids one of its keys. Only the operations on those keys may fail.
func TestBatching_ForbiddenKeyFailsOnlyItsOwnOperation(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	testkit.Must(t, plain.Do(t.Context(), "ACL", "SETUSER", "locker", "on", ">s3cret", "~lock:*", "+@all").Err())
	node := open(t, &redis.Options{Addr: server.Addr(), Username: "locker", Password: "s3cret"})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	batch := make([]quorum.Op, 100)
	for i := range batch {
		batch[i] = withDeadline(acquire(fmt.Sprint("lock:", i)))
		if i == 17 || i == 18 || i == 99 {
			batch[i].Key = fmt.Sprint("private:", i)
		}
	}
	for i, answer := range node.Ask(ctx, batch) {
		if i == 17 || i == 18 || i == 99 {
			wantError(t, answer, "NOPERM", true, "+evalsha")
			continue
		}
		wantVerdict(t, answer, quorum.Mine)
		if value := plain.Get(t.Context(), batch[i].Key).Val(); value != batch[i].Value {
			t.Errorf("%s holds %q, want %q", batch[i].Key, value, batch[i].Value)
		}
	}
}

// A reply that arrives after its request has timed out does not make the node reconnect.
func TestTimeout_LateReplyKeepsConnectionOpen(t *testing.T) {
	t.Parallel()
	quorumtest.WatchStalls(t).Run(t, 9, func(trial *quorumtest.Trial) {
		server, plain, node := serve(t)
		wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
		before := connections(t, plain)
		for i := range 3 {
			testkit.Must(t, server.Pause())
			wantError(t, ask(t, node, 50*time.Millisecond, acquire(fmt.Sprint("late ", i))), "", false, "deadline exceeded")
			testkit.Must(t, server.Resume())
			answer := ask(t, node, patience, acquire(fmt.Sprint("in time ", i)))
			wantVerdict(t, answer, quorum.Mine)
			if now := plain.Exists(t.Context(), fmt.Sprint("late ", i)).Val(); now != 1 {
				trial.Miss(25*time.Millisecond, "the late request was not carried out before the one behind it") // it may have expired unsent
			}
		}
		if opened := connections(t, plain) - before; opened > 0 {
			trial.Miss(300*time.Millisecond, "%d connections were opened, want none", opened)
		}
	})
}

// Requests to a hung server fail at their deadlines, or immediately once the queue is full. The node starts no goroutine
// per request.
func TestHungServer_QueueAndGoroutinesStayBounded(t *testing.T) {
	server := quorumtest.RedisServer(t)
	quorumtest.NoLeaks(t)
	node := open(t, &redis.Options{Addr: server.Addr()})
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	testkit.Must(t, server.Pause())
	single := newBurst(node, 1)
	single.send(0, patience/20, acquire("key"))
	single.wait(t)
	if err := single.answers[0].Err; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a request failed with %v, want context.DeadlineExceeded", err)
	}
	const all = 20_000
	goroutines := runtime.NumGoroutine()
	var b *burst
	for deadline := 2 * time.Second; ; deadline *= 2 {
		b = newBurst(node, all)
		start := time.Now()
		for i := range all {
			b.send(i, deadline, acquire(fmt.Sprint("key ", i)))
		}
		sent := time.Since(start)
		if more := runtime.NumGoroutine() - goroutines; more > 5 {
			t.Errorf("%d additional goroutines for %d requests, want at most 5", more, all)
		}
		b.wait(t)
		if took := time.Since(start); took > sent+deadline+patience/2 {
			t.Errorf("requests with a deadline of %v took %v", deadline, took)
		}
		if sent < deadline/2 || deadline > patience {
			break
		} // otherwise the machine is busy, and early requests expired before the last was sent
	}
	unsent, busy := 0, 0
	for _, answer := range b.answers {
		wantVerdict(t, answer, quorum.Failed)
		if errors.Is(answer.Err, quorum.ErrUnsent) {
			unsent++
		}
		if errors.Is(answer.Err, quorum.ErrBusy) {
			busy++
		}
	}
	if unsent < all/2 || busy < all/4 {
		t.Errorf("of %d requests, %d were unsent and %d failed with ErrBusy; want at least a half and a quarter", all, unsent, busy)
	}
	testkit.Must(t, server.Resume())
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
}

// A request that is canceled while the node is still connecting is never sent.
func TestAsk_DoesNotSendRequestCanceledWhileConnecting(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	dialing, gate := make(chan struct{}), make(chan struct{})
	node := open(t, &redis.Options{Addr: server.Addr(), Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		close(dialing)
		<-gate
		return new(net.Dialer).DialContext(ctx, network, addr)
	}})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	var asking sync.WaitGroup
	asking.Go(func() {
		answer := node.Ask(ctx, []quorum.Op{acquire("given up")})[0]
		if !errors.Is(answer.Err, context.Canceled) || !errors.Is(answer.Err, quorum.ErrUnsent) {
			t.Errorf("error %v, want context.Canceled and ErrUnsent", answer.Err)
		}
	})
	<-dialing
	b := newBurst(node, 1)
	b.send(0, patience, acquire("wanted"))
	cancel()
	asking.Wait()
	close(gate)
	b.wait(t)
	wantVerdict(t, b.answers[0], quorum.Mine)
	if n := plain.Exists(t.Context(), "given up").Val(); n != 0 {
		t.Error("the canceled request has written its key, want it unsent")
	}
}

// The proxy stalls one connection while the server stays healthy. The node must give up on that connection and open
// another.
func TestConnection_IsReplacedWhenItHangs(t *testing.T) {
	t.Parallel()
	quorumtest.WatchStalls(t).Run(t, 9, func(trial *quorumtest.Trial) {
		proxy := startProxy(t, quorumtest.RedisServer(t))
		node := open(t, &redis.Options{Addr: proxy.Addr()})
		wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
		held := proxy.HoldCommand(1, faultproxy.Containing("stuck"), 0)
		defer held.Release()
		start := time.Now()
		if answer := ask(t, node, 2500*time.Millisecond, acquire("stuck")); answer.Answered() {
			t.Errorf("the stuck request = %+v, want a failure", answer)
		}
		if took := time.Since(start); took > 2*time.Second {
			trial.Miss(300*time.Millisecond, "the stuck request failed after %v, want that as soon as the connection is known to be dead", took)
			return
		}
		wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
	})
}

// Node.Batch returns a function that sends the batch. All requests that are made between the call of Batch and the call of
// that function share one script call. If a caller never calls the function, later requests must still be sent.
func TestBatch_SendsRequestsInOneScriptCall(t *testing.T) {
	t.Parallel()
	_, plain, node := serve(t)
	wantVerdict(t, ask(t, node, patience, acquire("warm")), quorum.Mine)
	const size = 32
	quorumtest.WatchStalls(t).Run(t, 20, func(trial *quorumtest.Trial) {
		before := scriptCalls(t, plain)
		send := node.Batch()
		b := newBurst(node, size)
		for i := range size {
			b.send(i, patience, acquire(fmt.Sprintf("key %d/%d", trial.Repeats, i)))
		}
		send()
		b.wait(t)
		// Batch holds requests back for at most 10ms. On a busy machine, the test can stall for longer, which splits the
		// batch.
		if calls := scriptCalls(t, plain) - before; calls != 1 {
			trial.Miss(2*time.Millisecond, "a batch of %d takes %d script calls, want 1", size, calls)
		}
	})
	node.Batch()
	wantVerdict(t, ask(t, node, patience, acquire("after the hold")), quorum.Mine)
}

// The script repeats its reply to the first batch, as a broken proxy could.
func TestBatching_RefusesReplyToAnotherBatch(t *testing.T) {
	redisnode.PrependToBatchScript(t, `local first = redis.call('GET', 'first plan')
if first then return '1 1 ' .. first end
redis.call('SET', 'first plan', ARGV[1])
`)
	node := open(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	op := acquire("key")
	wantVerdict(t, ask(t, node, patience, op), quorum.Mine)
	op.Value = "rival"
	wantVerdict(t, ask(t, node, patience, op), quorum.Failed)
}
