package redisnode_test

import (
	_ "embed"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

var (
	//go:embed internal/lua/generated/reference.lua
	referenceScript string
	//go:embed testdata/stopped_time.lua
	stoppedTime string
)

func TestReferenceScript_PassesConformanceSuite(t *testing.T) {
	redisnode.ReplaceBatchScript(t, referenceScript)
	opts := &redis.Options{Addr: quorumtest.RedisServer(t).Addr()}
	quorumtest.Conformance(t, func(t *testing.T) quorumtest.Fixture { return fixture(t, opts) })
}

func TestBatchScript_RepliesAndStoresLikeReferenceScript(t *testing.T) { compareScripts(t, 1, 3) }

func TestProveBatchScript_RepliesAndStoresLikeReferenceScript(t *testing.T) {
	last := uint64(10)
	if testkit.FullRun() {
		last = 300
	}
	compareScripts(t, 4, last)
}

// A woken writer has left the wait queue, so only its reservation shows that the fast path must not finish its acquire.
func TestBatchScript_EndsReservationOfWokenWriterThatAcquires(t *testing.T) {
	node := open(t, &redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	read := quorum.Op{Kind: quorum.Acquire, Key: "job", Value: "reader", TTL: time.Minute, Shared: true}
	write := quorum.Op{Kind: quorum.Acquire, Key: "job", Value: "writer", TTL: time.Minute, Waiter: &quorum.Waiter{ID: "w", Waited: time.Hour}}
	release := func(op quorum.Op) quorum.Op {
		return quorum.Op{Kind: quorum.Release, Key: op.Key, Value: op.Value, Shared: op.Shared, Announce: true}
	}
	answers := askAll(t, node, []quorum.Op{read, write, release(read), write, release(write), read})
	for i, want := range []quorum.Verdict{quorum.Mine, quorum.Other, quorum.Mine, quorum.Mine, quorum.Mine, quorum.Mine} {
		if got := answers[i].Verdict; got != want {
			t.Errorf("operation %d has the verdict %v, want %v", i, got, want)
		}
	}
}

// compareScripts sends the same random batches to both scripts, in two databases of one server.
func compareScripts(t *testing.T, firstSeed, lastSeed uint64) {
	addr := quorumtest.RedisServer(t).Addr()
	for seed := firstSeed; seed <= lastSeed; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &scriptWorkload{Rand: rand.New(rand.NewPCG(seed, 0)), guard: &quorum.Guard{MaxTTL: 2 * time.Second, Size: 1}}
			fast := newScriptSide(t, &redis.Options{Addr: addr}, redisnode.BatchSource, w.guard)
			reference := newScriptSide(t, &redis.Options{Addr: addr, DB: 1}, referenceScript, w.guard)
			meta := fast.db.HGetAll(t.Context(), "redlock:meta").Val()
			testkit.Must(t, reference.db.HSet(t.Context(), "redlock:meta", meta).Err())
			w.now = time.Duration(time.Now().Add(time.Hour).UnixNano()).Truncate(time.Second) // after the start of the quarantine
			seen := make(map[quorum.Verdict]bool)
			for step := range 200 {
				passed, batch, votes := w.passTime(), w.batch(), meta["open"]
				if w.IntN(12) == 0 {
					votes = "0" // the server is in quarantine
				}
				got, want := fast.run(t, w.now, passed, votes, batch), reference.run(t, w.now, passed, votes, batch)
				for i := range batch {
					seen[want[i].Verdict] = true
					if g, w := describeAnswer(got[i]), describeAnswer(want[i]); g != w {
						t.Fatalf("step %d, operation %d of %+v:\n got %s\nwant %s", step, i, batch, g, w)
					}
				}
				if g, w := fast.data(t), reference.data(t); g != w {
					t.Fatalf("step %d, after %+v, the server stores\n%s\nwant\n%s", step, batch, g, w)
				}
			}
			if len(seen) < int(quorum.Quarantined) {
				t.Errorf("only the verdicts %v have occurred, so the test shows too little", seen)
			}
		})
	}
}

func describeAnswer(a quorum.Answer) string {
	return fmt.Sprintf("%v, holder %q, remaining %v, token %d, waiting %v, error %v", a.Verdict, a.Holder, a.Remaining, a.Token, a.Waiting, a.Err)
}

// A scriptWorkload makes operations on so few keys and values that they often meet.
type scriptWorkload struct {
	*rand.Rand
	guard *quorum.Guard
	// now is the server's time.
	now time.Duration
}

func oneOf[T any](w *scriptWorkload, choices ...T) T { return choices[w.IntN(len(choices))] }

// passTime advances now, sometimes far enough for keys, waiters or counters to expire.
func (w *scriptWorkload) passTime() time.Duration {
	passed := time.Duration(oneOf(w, 0, 0, 1, 1, 1, 20, 20, 150, 150, 700, 5000)) * time.Millisecond
	w.now += passed
	return passed
}

func (w *scriptWorkload) batch() (ops []quorum.Op) {
	// Leading releases have a fast path of their own. They find the values that the end of the previous batch has stored.
	for i := range oneOf(w, 0, 0, 2, 3) {
		ops = append(ops, quorum.Op{Kind: quorum.Release, Key: oneOf(w, fmt.Sprint("key", i), "key0"), Value: "a", Announce: true, Guard: w.guard})
	}
	for range 1 + w.IntN(5) {
		ops = append(ops, w.op())
	}
	for i := range oneOf(w, 0, 0, 3) {
		ops = append(ops, quorum.Op{Kind: quorum.Acquire, Key: fmt.Sprint("key", i), Value: "a", TTL: time.Second, Guard: w.guard})
	}
	return ops
}

// op returns a valid operation.
func (w *scriptWorkload) op() quorum.Op {
	for {
		hint := w.now + oneOf(w, 0, 0, 0, time.Microsecond, -time.Millisecond, -time.Minute, 900*time.Millisecond, time.Hour)
		op := quorum.Op{
			Kind: oneOf(w, quorum.Acquire, quorum.Acquire, quorum.Acquire, quorum.Release, quorum.Release, quorum.Release,
				quorum.Extend, quorum.Heal, quorum.HandOver, quorum.Raise, quorum.Inspect, quorum.Withdraw),
			Key: oneOf(w, "key0", "key1", "key2"), Value: oneOf(w, "a", "a", "b"), Next: oneOf(w, "a", "b", "c"),
			TTL:       oneOf(w, 0, 0, 100*time.Millisecond, time.Second, 2*time.Second),
			TokenHint: oneOf[uint64](w, 0, 1, 1, 1) * uint64(hint.Microseconds()), Token: uint64(hint.Microseconds()),
			MaxTTL: oneOf(w, time.Second, 2*time.Second, 2*time.Second),
			Shared: w.IntN(5) == 0, Announce: w.IntN(2) == 0, Guard: w.guard,
		}
		if w.IntN(15) == 0 {
			op.NotAfter = clock.System().Now().Add(-time.Hour)
		}
		if w.IntN(8) == 0 {
			op.Waiter = &quorum.Waiter{ID: oneOf(w, "x", "y"), Waited: oneOf(w, 0, time.Second)}
			if op.Shared {
				op.Waiter.ID = quorum.ReaderID(op.Waiter.ID)
			}
		}
		if op.Validate() == nil {
			return op
		}
	}
}

// A scriptSide is a database on which one of the scripts runs behind testdata/stopped_time.lua.
type scriptSide struct {
	db   *redis.Client
	node *redisnode.Node
}

func newScriptSide(t *testing.T, opts *redis.Options, script string, guard *quorum.Guard) scriptSide {
	redisnode.ReplaceBatchScript(t, stoppedTime+script)
	s := scriptSide{db: plainClient(t, &redis.Options{Addr: opts.Addr, DB: opts.DB}), node: open(t, opts)}
	testkit.Must(t, s.db.FlushDB(t.Context()).Err())
	state := askAll(t, s.node, []quorum.Op{{Kind: quorum.Hello, Guard: guard}})[0].Guard
	opening := &quorum.Opening{RunID: state.RunID, FirstAsked: state.FirstAsked}
	wantVerdict(t, askAll(t, s.node, []quorum.Op{{Kind: quorum.Open, Guard: guard, Opening: opening}})[0], quorum.Mine)
	return s
}

// run lets time pass until now, sets the run in which the server votes, and sends the batch.
func (s scriptSide) run(t *testing.T, now, passed time.Duration, votes string, batch []quorum.Op) []quorum.Answer {
	const prepare = `
		server.call('SET', 'test:now', ARGV[1])
		server.call('HSET', 'redlock:meta', 'open', ARGV[3])
		server.call('DEL', 'test:published')
		for _, key in ipairs(server.call('KEYS', '*')) do
			local left = redis.call('PTTL', key)
			if left > 0 then redis.call('PEXPIRE', key, left - ARGV[2]) end
		end
		return 0`
	testkit.Must(t, s.db.Eval(t.Context(), stoppedTime+prepare, nil, now.Microseconds(), passed.Milliseconds(), votes).Err())
	return askAll(t, s.node, slices.Clone(batch))
}

// data describes every key, with its TTL and its content.
func (s scriptSide) data(t *testing.T) string {
	const describe = `
		local lines = {}
		for _, key in ipairs(server.call('KEYS', '*')) do
			local kind, content = server.call('TYPE', key).ok, {}
			if kind == 'string' then
				content = {server.call('GET', key)}
			elseif kind == 'zset' then
				content = server.call('ZRANGE', key, 0, -1, 'WITHSCORES')
			elseif kind == 'list' then
				content = server.call('LRANGE', key, 0, -1)
			else
				for _, field in ipairs(server.call('HKEYS', key)) do
					table.insert(content, field .. '=' .. server.call('HGET', key, field))
				end
				table.sort(content)
			end
			table.insert(lines, key .. ' for ' .. redis.call('PTTL', key) .. ' ms: ' .. table.concat(content, ' '))
		end
		table.sort(lines)
		return lines`
	lines, err := s.db.Eval(t.Context(), stoppedTime+describe, nil).StringSlice()
	testkit.Must(t, err)
	return strings.Join(lines, "\n")
}
