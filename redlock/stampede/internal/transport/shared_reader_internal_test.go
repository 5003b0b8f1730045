package transport

import (
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
)

// A fakeServer is a go-redis hook that acts as the data server. Every key has the same value. A pipeline reads the value
// when it is sent, but gets its reply only when the test releases it.
type fakeServer struct {
	mu    sync.Mutex
	value string
	held  []heldTrip
}

type heldTrip struct {
	commands int
	reply    chan error
}

func (*fakeServer) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*fakeServer) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h *fakeServer) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		h.mu.Lock()
		value := h.value
		trip := heldTrip{len(cmds), make(chan error, 1)}
		h.held = append(h.held, trip)
		h.mu.Unlock()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-trip.reply:
			if err != nil {
				return err
			}
		}
		for _, cmd := range cmds {
			switch cmd := cmd.(type) {
			case *redis.StringCmd:
				cmd.SetVal(value)
			case *redis.DurationCmd:
				cmd.SetVal(time.Hour)
			}
		}
		return nil
	}
}

func (h *fakeServer) set(value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.value = value
}

// take returns the round trips that were sent since the last call.
func (h *fakeServer) take() []heldTrip {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	held := h.held
	h.held = nil
	return held
}

// hang withholds the replies to the round trips in flight, even from replyToAll, until release is called.
func (h *fakeServer) hang() (release func()) {
	held := h.take()
	return func() {
		for _, trip := range held {
			trip.reply <- nil
		}
	}
}

// replyToAll ends round trips with err until no more are sent, and returns how many commands each had.
func (h *fakeServer) replyToAll(err error) (commands []int) {
	for held := h.take(); len(held) > 0; held = h.take() {
		for _, trip := range held {
			commands = append(commands, trip.commands)
			trip.reply <- err
		}
	}
	return commands
}

func noDial(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("this test has no network")
}

func sharedReaderOn(t *testing.T, client redis.UniversalClient) *SharedReader {
	t.Helper()
	s := NewShards(client, clock.Process(), "probe")
	r := NewSharedReader(NewReader(s))
	t.Cleanup(func() { s.Close(); r.Close(); client.Close() })
	return r
}

// withFakeServer runs test in a synctest bubble, with a reader whose data server has the value "old".
func withFakeServer(t *testing.T, test func(*testing.T, *SharedReader, *fakeServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// The address is never dialed. It is numeric because go-redis looks up host names, which a bubble does not allow.
		node, client := &fakeServer{value: "old"}, redis.NewClient(&redis.Options{Addr: "127.0.0.1:0", Dialer: noDial})
		client.AddHook(node)
		r := sharedReaderOn(t, client)
		defer node.replyToAll(nil)
		test(t, r, node)
	})
}

type readResult struct {
	value []byte
	err   error
}

// startRead reads a key in a goroutine, and returns once the call has blocked or returned.
func startRead(ctx context.Context, r *SharedReader, key string) <-chan readResult {
	got := make(chan readResult, 1)
	go func() {
		rec, err := r.Read(ctx, key)
		got <- readResult{rec.Blob, err}
	}()
	synctest.Wait()
	return got
}

// occupySenders starts enough reads of the key "k" that the next read has to wait in the queue: one read that its caller
// sends directly, and one shared read for each of the maxSenders goroutines that send pipelines.
func occupySenders(ctx context.Context, r *SharedReader) {
	for range 1 + maxSenders {
		startRead(ctx, r, "k")
	}
}

func wantValue(t *testing.T, got <-chan readResult, want string) []byte {
	t.Helper()
	res := <-got
	if res.err != nil || string(res.value) != want {
		t.Fatalf("Read = %q, %v, want %q", res.value, res.err, want)
	}
	return res.value
}

func TestRead_DoesNotShareReadThatWasAlreadySent(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		direct, shared := startRead(t.Context(), r, "k"), startRead(t.Context(), r, "k")
		node.set("new")
		later := startRead(t.Context(), r, "k")
		node.replyToAll(nil)
		wantValue(t, direct, "old")
		wantValue(t, shared, "old")
		wantValue(t, later, "new")
	})
}

func TestSharedRead_CallersOfHotKeyStayTogether(t *testing.T) {
	// With one processor, the order of the goroutines does not depend on the load of the machine.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		const callers, rounds = 16, 300
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range callers {
			go func() {
				for ctx.Err() == nil {
					_, _ = r.Read(ctx, "k")
				}
			}()
		}
		reads := 0
		for range rounds {
			for _, trip := range node.take() {
				reads++
				trip.reply <- nil
			}
		}
		if reads >= 2*rounds {
			t.Errorf("%d callers sent %d reads in %d rounds, want fewer than 2 per round", callers, reads, rounds)
		}
	})
}

func TestSharedRead_NobodyReadsDirectlyWhileItsCallersWakeUp(t *testing.T) {
	for asleep, want := range []readRole{0: readsFirst, 1: startsShared} {
		r, s := NewSharedReader(Reader{}), &sharedRead{callers: 1 + asleep, done: make(chan struct{})}
		r.finish("k", s)
		r.leave("k", s)
		if got, _ := r.assignRole("k"); got != want {
			t.Errorf("role = %d while %d other callers have not woken up, want %d", got, asleep, want)
		}
	}
}

func TestSharedRead_GivesEachCallerItsOwnBytes(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		occupySenders(t.Context(), r)
		var callers []<-chan readResult
		for range 10 {
			callers = append(callers, startRead(t.Context(), r, "k"))
		}
		if got, want := node.replyToAll(nil), slices.Repeat([]int{2}, 2+maxSenders); !slices.Equal(got, want) {
			t.Errorf("commands per round trip: %v, want %v, with one read for the last ten callers", got, want)
		}
		for _, got := range callers {
			clear(wantValue(t, got, "old"))
		}
		if n := len(r.direct) + len(r.unsent) + len(r.answered); n != 0 {
			t.Errorf("%d map entries are left", n)
		}
	})
}

func TestSharedRead_SurvivesCancellationOfFirstCaller(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		occupySenders(t.Context(), r)
		ctx, cancel := context.WithCancelCause(t.Context())
		first, second, shutdown := startRead(ctx, r, "k"), startRead(t.Context(), r, "k"), errors.New("shutdown")
		cancel(shutdown)
		if err := (<-first).err; !errors.Is(err, context.Canceled) || !errors.Is(err, shutdown) {
			t.Errorf("the canceled caller got %v, want context.Canceled and its cause", err)
		}
		node.replyToAll(nil)
		wantValue(t, second, "old")
	})
}

func TestSharedRead_IsNotStartedWithCanceledContext(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		startRead(t.Context(), r, "k")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := (<-startRead(ctx, r, "k")).err; !errors.Is(err, context.Canceled) {
			t.Errorf("Read = %v, want context.Canceled", err)
		}
		if trips := len(node.replyToAll(nil)); trips != 1 {
			t.Errorf("%d round trips, want only the first caller's", trips)
		}
	})
}

func TestRead_SendsItsOwnReadWhenSharedReadsAreStalled(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		occupySenders(t.Context(), r)
		defer node.hang()()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := (<-startRead(ctx, r, "k")).err; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Read = %v, want context.DeadlineExceeded", err)
		}
		later := startRead(t.Context(), r, "k")
		if trips := len(node.replyToAll(nil)); trips != 1 {
			t.Fatalf("%d round trips, want one direct read", trips)
		}
		wantValue(t, later, "old")
	})
}

// occupyWithKeys starts reads of as many different keys as it takes to make the read of a further key wait in the queue.
func occupyWithKeys(ctx context.Context, r *SharedReader) {
	for i := range maxDirect + maxSenders {
		startRead(ctx, r, "occupied"+strconv.Itoa(i))
	}
}

func TestRead_SharesRoundTripsBetweenKeysUnlessValuesAreLarge(t *testing.T) {
	const further = 20
	for name, tc := range map[string]struct{ size, trips int }{
		"small values": {100, maxDirect + maxSenders + 1},
		"large values": {minReadSize + 1, maxDirect + maxSenders + further},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
				value := strings.Repeat("x", tc.size)
				node.set(value)
				startRead(t.Context(), r, "k")
				node.replyToAll(nil)
				occupyWithKeys(t.Context(), r)
				var callers []<-chan readResult
				for i := range further {
					callers = append(callers, startRead(t.Context(), r, strconv.Itoa(i)))
				}
				if trips := len(node.replyToAll(nil)); trips != tc.trips {
					t.Errorf("%d round trips, want %d", trips, tc.trips)
				}
				for _, got := range callers {
					wantValue(t, got, value)
				}
			})
		})
	}
}

func TestRead_ReadsOtherKeysDirectlyOnlyWhileSharedReadIsStalled(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		occupyWithKeys(t.Context(), r)
		release, began := node.hang(), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := (<-startRead(ctx, r, "a")).err; !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("Read = %v after %v, want context.DeadlineExceeded after 1s", err, time.Since(began))
		}
		startRead(t.Context(), r, "b")
		if trips := len(node.replyToAll(nil)); trips != 1 {
			t.Errorf("%d round trips while the pipeline hangs, want one direct read", trips)
		}
		release()
		node.replyToAll(nil)
		occupyWithKeys(t.Context(), r)
		defer node.hang()()
		startRead(t.Context(), r, "b")
		if trips := len(node.take()); trips != 0 {
			t.Errorf("%d round trips after the pipeline has recovered, want the read to wait for a sender", trips)
		}
	})
}

func TestSharedRead_QueuedCallersGetServerErrorImmediately(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		occupySenders(t.Context(), r)
		first, second, timeout := startRead(t.Context(), r, "k"), startRead(t.Context(), r, "k"), errors.New("i/o timeout")
		held := node.take()
		for _, trip := range held {
			trip.reply <- timeout
		}
		isProbe := func(commands int) bool { return commands == 1 }
		if trips := len(held) + len(slices.DeleteFunc(node.replyToAll(nil), isProbe)); trips != 1+maxSenders {
			t.Errorf("%d round trips, want %d: the queued read must not wait for a timeout of its own", trips, 1+maxSenders)
		}
		for _, err := range []error{(<-first).err, (<-second).err} {
			if !errors.Is(err, timeout) {
				t.Errorf("Read = %v, want the error of the data server", err)
			}
		}
		later := startRead(t.Context(), r, "k")
		node.replyToAll(nil)
		wantValue(t, later, "old")
	})
}

// One round trip times out after a second, and another has had a reply meanwhile. The reads that wait for a sender fail too only if
// that reply is so old that the whole server may hang.
func TestSharedRead_QueuedCallersSurviveOneDeadConnection(t *testing.T) {
	timeout := errors.New("i/o timeout")
	for replyAfter, want := range map[time.Duration]error{time.Millisecond: timeout, 900 * time.Millisecond: nil} {
		withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
			occupyWithKeys(t.Context(), r)
			trips := node.take()
			startRead(t.Context(), r, "a")
			time.Sleep(replyAfter)
			trips[maxDirect].reply <- nil // its sender goes on with "a"
			time.Sleep(time.Second - replyAfter)
			queued := startRead(t.Context(), r, "b")
			trips[maxDirect+1].reply <- timeout
			node.replyToAll(nil)
			for _, trip := range trips {
				trip.reply <- nil
			}
			if err := (<-queued).err; !errors.Is(err, want) {
				t.Errorf("with a reply after %v: Read = %v, want %v", replyAfter, err, want)
			}
		})
	}
}

func TestSharedRead_LimitsValuesPerRoundTripByCountAndSize(t *testing.T) {
	for name, tc := range map[string]struct{ size, keys, most int }{
		"small values": {size: 1, keys: 2 * firstChunkSize, most: firstChunkSize},
		"large values": {size: maxRequestBytes / 2, keys: 8, most: 2},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
				node.set(strings.Repeat("x", tc.size))
				startRead(t.Context(), r, "k")
				node.replyToAll(nil)
				for i := range 2 * tc.keys {
					startRead(t.Context(), r, strconv.Itoa(i/2))
				}
				if most := slices.Max(node.replyToAll(nil)) / 2; most != tc.most {
					t.Errorf("up to %d values in one round trip, want %d", most, tc.most)
				}
			})
		})
	}
}

func TestSharedRead_CloseWaitsForReadInFlight(t *testing.T) {
	withFakeServer(t, func(t *testing.T, r *SharedReader, node *fakeServer) {
		startRead(t.Context(), r, "k")
		shared, closed := startRead(t.Context(), r, "k"), make(chan struct{})
		go func() { r.Close(); close(closed) }()
		if synctest.Wait(); isClosed(closed) {
			t.Error("Close returned while a shared read was in flight")
		}
		node.replyToAll(nil)
		<-closed
		wantValue(t, shared, "old")

		first, second := startRead(t.Context(), r, "k"), startRead(t.Context(), r, "k")
		if n := r.pipeline.senders; n != 0 {
			t.Errorf("calls after Close started %d goroutines", n)
		}
		node.replyToAll(nil)
		wantValue(t, first, "old")
		wantValue(t, second, "old")
	})
}

func TestSharedRead_ReturnsOnCancellationWhileClusterSlotLookupHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		defer close(end)
		r := sharedReaderOn(t, redis.NewClusterClient(&redis.ClusterOptions{
			Dialer: noDial,
			ClusterSlots: func(ctx context.Context) ([]redis.ClusterSlot, error) {
				select {
				case <-ctx.Done():
				case <-end:
				}
				return nil, errors.New("no slot map")
			},
		}))
		startRead(t.Context(), r, "k")
		ctx, cancel := context.WithCancel(t.Context())
		shared := startRead(ctx, r, "k")
		cancel()
		if synctest.Wait(); len(shared) == 0 {
			t.Fatal("Read still waits for the slot map after its context was canceled")
		}
		if err := (<-shared).err; !errors.Is(err, context.Canceled) {
			t.Errorf("Read = %v, want context.Canceled", err)
		}
	})
}
