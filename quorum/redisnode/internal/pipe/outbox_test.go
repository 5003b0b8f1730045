package pipe

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// start is an arbitrary instant. The outbox does not read a clock.
var start = time.Unix(1_700_000_000, 0)

const (
	ms   = time.Millisecond
	pace = 10 * ms
)

func pushed(t *testing.T, o *outbox, keys ...string) []*request {
	t.Helper()
	list := make([]*request, len(keys))
	for i, key := range keys {
		list[i] = &request{op: quorum.Op{Kind: quorum.Extend, Key: key}, deadline: start.Add(time.Second)}
		if !o.push(list[i]) {
			t.Fatalf("request %d was not taken in", i)
		}
	}
	return list
}

func many(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprint("key ", i)
	}
	return keys
}

// taken takes the next batch from the outbox, and describes it: by its keys, by the number of requests if there are more
// than five, or as "nothing" if no batch is ready.
func taken(o *outbox, at time.Duration) string {
	b := o.take(start.Add(at), pace)
	switch {
	case b == nil:
		return "nothing"
	case len(b.requests) > 5:
		return fmt.Sprint(len(b.requests))
	}
	return keysOf(b.requests)
}

func keysOf(requests []*request) string {
	keys := make([]string, len(requests))
	for i, r := range requests {
		keys[i] = r.op.Key
	}
	return strings.Join(keys, " ")
}

func want(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %s, want %s", what, got, want)
	}
}

func TestOutbox_SendsImmediatelyUnderLightLoad(t *testing.T) {
	limits := map[time.Duration]int{0: 4, 50 * time.Microsecond: 4, 200 * time.Microsecond: 8, ms: 24, 100 * ms: 24}
	for distance, limit := range limits {
		t.Run(fmt.Sprint("round trip of ", distance), func(t *testing.T) {
			o := outbox{distance: distance}
			for _, key := range many(limit) {
				pushed(t, &o, key)
				want(t, "under light load", taken(&o, 0), key)
			}
			pushed(t, &o, "a")
			want(t, "above light load", taken(&o, 0), "nothing")
			want(t, "after the pacing interval", taken(&o, pace), "a")
			o.answered()
			o.answered()
			pushed(t, &o, "b")
			want(t, "just after heavy load", taken(&o, pace), "nothing")
		})
	}
}

func TestOutbox_SendsOnReplyFullBatchOrPacingInterval(t *testing.T) {
	o := outbox{crowded: crowdedFor}
	want(t, "from an empty box", taken(&o, 0), "nothing")
	pushed(t, &o, "a")
	want(t, "with nothing in flight", taken(&o, 0), "a")
	pushed(t, &o, "b", "c")
	want(t, "with a in flight", taken(&o, pace-1), "nothing")
	o.answered()
	want(t, "with a answered", taken(&o, pace-1), "b c")
	pushed(t, &o, "d")
	want(t, "a pacing interval after the last batch", taken(&o, 2*pace-1), "d")
	pushed(t, &o, many(maxBatch-1)...)
	want(t, "with less than a batch", taken(&o, 2*pace), "nothing")
	pushed(t, &o, "last")
	want(t, "with a whole batch", taken(&o, 2*pace), fmt.Sprint(maxBatch))
}

func TestOutbox_DividesHeavyLoadByDistance(t *testing.T) {
	const inFlight = 90
	shares := map[time.Duration]int{0: maxBatch, 150 * time.Microsecond: maxBatch, 400 * time.Microsecond: 30, ms: 10, 100 * ms: 6}
	for distance, share := range shares {
		t.Run(fmt.Sprint("round trip of ", distance), func(t *testing.T) {
			o := outbox{distance: distance}
			pushed(t, &o, many(inFlight)...)
			want(t, "with nothing in flight", taken(&o, 0), fmt.Sprint(inFlight))
			pushed(t, &o, many(share-1)...)
			want(t, "with less than a share", taken(&o, 0), "nothing")
			pushed(t, &o, "last")
			want(t, "with a share", taken(&o, 0), fmt.Sprint(share))
		})
	}
}

func TestOutbox_LimitsBatchSize(t *testing.T) {
	var o outbox
	pushed(t, &o, many(2*maxBatch+44)...)
	want(t, "the first", taken(&o, 0), fmt.Sprint(maxBatch))
	want(t, "the second", taken(&o, 0), fmt.Sprint(maxBatch))
	want(t, "the rest, at once", taken(&o, 0), "nothing")
	want(t, "the rest, after a pace", taken(&o, pace), "44")
}

func TestOutbox_LimitsBatchesInFlight(t *testing.T) {
	for size, limit := range map[int]int{10: 40, maxBatch: 16} {
		t.Run(fmt.Sprintf("batches of %d requests", size), func(t *testing.T) {
			var o outbox
			for i := range limit {
				pushed(t, &o, many(size)...)
				want(t, "a batch", taken(&o, time.Duration(i)*pace), fmt.Sprint(size))
			}
			pushed(t, &o, many(size)...)
			want(t, "one too many", taken(&o, time.Hour), "nothing")
			o.answered()
			want(t, "after an answer", taken(&o, time.Hour), fmt.Sprint(size))
		})
	}
}

func TestOutbox_RejectsRequestsWhenFull(t *testing.T) {
	var o outbox
	pushed(t, &o, many(maxWaiting)...)
	if o.push(new(request)) {
		t.Errorf("%d requests wait, want %d at most", maxWaiting+1, maxWaiting)
	}
	taken(&o, 0)
	if !o.push(new(request)) {
		t.Error("there is no room after a batch was sent")
	}
}

// When many requests are queued, operations on held locks, such as extensions and releases, are sent before the acquires.
// However, an operation never overtakes an earlier operation with the same lock value.
func TestOutbox_ExtendsOvertakeQueuedAcquiresInBacklog(t *testing.T) {
	pushOp := func(o *outbox, op quorum.Op) {
		if !o.push(&request{op: op, urgent: isUrgent(op.Kind)}) {
			t.Fatal("there is no room")
		}
	}
	push := func(o *outbox, kind quorum.Kind, value string) {
		pushOp(o, quorum.Op{Kind: kind, Key: value, Value: value})
	}
	for attempts, ahead := range map[int]bool{maxBatch / 2: false, 3000: true, maxWaiting: true} {
		var o outbox
		for i := range attempts {
			push(&o, quorum.Acquire, fmt.Sprint("new ", i))
		}
		push(&o, quorum.Release, "new 7")
		pushOp(&o, quorum.Op{Kind: quorum.HandOver, Key: "new 8", Value: "new 8", Next: "heir"})
		push(&o, quorum.Release, "heir")
		for i := range 100 {
			push(&o, quorum.Extend, fmt.Sprint("held ", i))
		}
		var sent []string
		for b := o.take(start, pace); b != nil; b = o.take(start, pace) {
			for _, r := range b.requests {
				sent = append(sent, r.op.Kind.String()+" "+r.op.Key)
			}
			o.answered()
		}
		if last := slices.Index(sent, "extend held 99"); last < 100 != ahead {
			t.Errorf("behind %d attempts: the last extension is number %d", attempts, last)
		}
		if slices.Index(sent, "release new 7") < slices.Index(sent, "acquire new 7") {
			t.Errorf("behind %d attempts: a value is released before it is acquired", attempts)
		}
		if slices.Index(sent, "release heir") < slices.Index(sent, "handover new 8") {
			t.Errorf("behind %d attempts: a value is released before it is handed the lock", attempts)
		}
		if len(sent) != attempts+103 {
			t.Errorf("%d of %d requests were sent", len(sent), attempts+103)
		}
	}
}

// Releases move to the front of their batch, because the server executes consecutive releases more cheaply. There are two
// exceptions: operations with the same lock value keep their order, and the operations of one Ask call keep their order.
func TestOutbox_PutsReleasesFirstInBatch(t *testing.T) {
	acquire := func(key, value string) quorum.Op { return quorum.Op{Kind: quorum.Acquire, Key: key, Value: value} }
	release := func(key, value string) quorum.Op {
		return quorum.Op{Kind: quorum.Release, Key: key, Value: value, Announce: true}
	}
	tests := map[string]struct {
		ops  []quorum.Op
		ask  bool
		want string
	}{
		"others' values":      {ops: []quorum.Op{acquire("a", "1"), release("b", "2"), acquire("c", "3"), release("a", "4")}, want: "b a a c"},
		"the same value":      {ops: []quorum.Op{acquire("a", "1"), release("a", "1"), release("b", "2")}, want: "b a a"},
		"a value handed over": {ops: []quorum.Op{{Kind: quorum.HandOver, Key: "a", Value: "1", Next: "2"}, release("a", "2"), release("b", "3")}, want: "b a a"},
		"a release that keeps the key": {
			ops:  []quorum.Op{acquire("a", "1"), {Kind: quorum.Release, Key: "b", Value: "2", TTL: time.Second, Announce: true}, release("c", "3")},
			want: "c a b",
		},
		"from Ask": {ops: []quorum.Op{acquire("a", "1"), release("b", "2")}, ask: true, want: "a b"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			o := &outbox{}
			for _, op := range tc.ops {
				o.push(&request{op: op, deadline: start.Add(time.Second), ordered: tc.ask})
			}
			b := o.take(start, pace)
			want(t, "batch", keysOf(b.requests), tc.want)
			if !slices.IsSortedFunc(b.requests, func(x, y *request) int { return int(x.number) - int(y.number) }) {
				t.Error("the sequence numbers are not ascending, so resent requests would lose their order")
			}
		})
	}
}

func TestOutbox_DoesNotSendOverdueRequests(t *testing.T) {
	var o outbox
	list := pushed(t, &o, "sent", "waits", "lasts")
	list[2].deadline = start.Add(time.Minute)
	o.live -= 2
	o.send(&batch{requests: o.waiting[:1]}, start)
	o.live, o.waiting = 2, o.waiting[1:]
	late, next := o.overdue(start.Add(time.Second), 0)
	want(t, "overdue", keysOf(late), "sent waits")
	if !next.Equal(list[2].deadline) {
		t.Errorf("the next deadline is %v, want %v", next, list[2].deadline)
	}
	for _, r := range late {
		r.fail(nil)
	}
	want(t, "the next batch", taken(&o, pace), "lasts")
	if late, next = o.overdue(start.Add(time.Hour), 0); keysOf(late) != "lasts" || !next.IsZero() {
		t.Errorf("overdue at last: %s, next %v", keysOf(late), next)
	}
}

// When the server rejects a batch, the batch is resent before any new request. A later request for one of the batch's keys
// may already be in flight. That request is resent too, after the batch, so that the operations on the key end up in their
// original order.
func TestOutbox_ResentRequestsKeepTheirOrder(t *testing.T) {
	var o outbox
	first := pushed(t, &o, "a", "b", "c", "d")
	want(t, "the first batch", taken(&o, 0), "a b c d")
	second := pushed(t, &o, "b", "x")
	want(t, "the second batch", taken(&o, pace), "b x")
	third := pushed(t, &o, "a", "y")
	o.halve(o.answered())
	if !second[0].resend || second[1].resend || third[0].resend {
		t.Error("want only the in-flight request for b to be marked for resending")
	}
	want(t, "first half", taken(&o, pace), "a b")
	want(t, "second half", taken(&o, pace), "c d")
	o.repeat([]*request{second[0]}, false) // the reply to the first transmission of this request is discarded
	o.answered()
	o.halve(o.answered()) // the server rejects the half with a and b too
	want(t, "half of the half", taken(&o, pace), "a")
	want(t, "the other half", taken(&o, pace), "b")
	want(t, "what had overtaken it", taken(&o, pace), "b")
	want(t, "what waited, while c d may be refused", taken(&o, 3*pace), "nothing")
	o.answered()
	want(t, "what waited", taken(&o, 3*pace), "a y")
	if !slices.IsSortedFunc(first, func(a, b *request) int { return int(a.number) - int(b.number) }) {
		t.Error("the sequence numbers of the first batch are no longer ascending")
	}
}

func TestOutbox_DoesNotResendAbandonedRequests(t *testing.T) {
	var o outbox
	list := pushed(t, &o, "a", "b")
	taken(&o, 0)
	o.answered()
	list[0].fail(nil)
	o.repeat(slices.Clone(list), true)
	want(t, "again", taken(&o, 0), "b")
	o.answered()
	list[1].fail(nil)
	o.repeat(slices.Clone(list), true)
	want(t, "with nobody left", taken(&o, 0), "nothing")
}

// If outbox.expectsMore returns true, the sender waits briefly for more requests before it sends a batch.
func TestOutbox_WaitsUntilItsShareOfAnsweredCallersHasReturned(t *testing.T) {
	tests := map[string]struct {
		box     outbox
		waiting int
		want    bool
	}{
		"nothing was sent yet":                   {outbox{}, 1, false},
		"a lone caller has returned":             {outbox{returning: 1}, 1, false},
		"only node, nearly half have returned":   {outbox{returning: 32, onlyNode: true}, 15, true},
		"only node, half have returned":          {outbox{returning: 32, onlyNode: true}, 16, false},
		"one of several, all but one":            {outbox{returning: 32}, 31, true},
		"one of several, all have returned":      {outbox{returning: 32}, 32, false},
		"only node and a group, all but one":     {outbox{returning: 32, onlyNode: true, oneInFlight: true}, 31, true},
		"distant node, a quarter have returned":  {outbox{returning: 32, distance: 4 * shareStep}, 8, false},
		"the batch is full before half are back": {outbox{returning: 8 * maxBatch, onlyNode: true}, maxBatch, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			pushed(t, &tc.box, many(tc.waiting)...)
			if got := tc.box.expectsMore(); got != tc.want {
				t.Errorf("expectsMore() = %t, want %t", got, tc.want)
			}
		})
	}
}

func TestOutbox_PutsBacklogOfGroupIntoOneBatch(t *testing.T) {
	o := outbox{oneInFlight: true}
	pushed(t, &o, many(maxGroupBatch+44)...)
	if !o.nextIsLarge() {
		t.Error("a caller that must not block may write the batch")
	}
	want(t, "the first", taken(&o, 0), "2048")
	want(t, "before its reply", taken(&o, time.Hour), "nothing")
	o.answered()
	want(t, "the rest", taken(&o, 0), "44")
}

func TestOutbox_RestartsTimeoutOnlyAtFirstWrite(t *testing.T) {
	for name, tc := range map[string]struct{ deadline, timeout, written, want time.Duration }{
		"single server":            {500 * ms, 0, 400 * ms, 500 * ms},
		"written at once":          {500 * ms, 500 * ms, 0, 500 * ms},
		"after waiting":            {500 * ms, 500 * ms, 400 * ms, 900 * ms},
		"the timer is late":        {500 * ms, 500 * ms, 700 * ms, 1000 * ms},
		"a long deadline stays":    {time.Minute, time.Second, 400 * ms, time.Minute},
		"queued past its deadline": {-ms, -ms, 0, -ms},
	} {
		t.Run(name, func(t *testing.T) {
			o, r := outbox{oneInFlight: true}, &request{deadline: start.Add(tc.deadline), timeout: tc.timeout}
			o.push(r)
			taken(&o, tc.written)
			o.repeat(o.answered().requests, false)
			taken(&o, tc.written+100*ms)
			if got := r.deadline.Sub(start); got != tc.want {
				t.Errorf("after a write and a resend, the deadline is at %v, want %v", got, tc.want)
			}
		})
	}
}

// A caller must not block in a write, even if the server has stopped reading. So it leaves a batch to the writer goroutine unless
// the socket has room.
func TestOutbox_HasRoomOnlyWhileLittleIsPending(t *testing.T) {
	long := slices.Repeat([]string{strings.Repeat("k", 512)}, maxUnreadBytes/512/2)
	tests := map[string]struct {
		onlyNode          bool
		inFlight, waiting []string
		want              bool
	}{
		"idle":                         {false, nil, many(maxBatch), true},
		"light load":                   {false, many(1), many(1), true},
		"heavy load":                   {false, many(8), many(8), false},
		"only node, one batch in all":  {true, many(maxBatch / 2), many(maxBatch / 2), true},
		"only node, more than a batch": {true, many(maxBatch / 2), many(maxBatch/2 + 1), false},
		"only node, long keys fit":     {true, long, long, true},
		"only node, one byte too many": {true, long, append(slices.Clone(long), "k"), false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			o := outbox{onlyNode: tc.onlyNode}
			pushed(t, &o, tc.inFlight...)
			o.take(start, pace)
			pushed(t, &o, tc.waiting...)
			if got := o.hasRoom(); got != tc.want {
				t.Errorf("hasRoom() = %t, want %t", got, tc.want)
			}
		})
	}
}
