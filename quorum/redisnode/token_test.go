package redisnode_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A tokenServer is a server that issues fencing tokens, with a node and a plain client connected to it.
type tokenServer struct {
	*testing.T
	plain *redis.Client
	node  *redisnode.Node
}

func newTokenServer(t *testing.T) tokenServer {
	opts := &redis.Options{Addr: quorumtest.RedisServer(t).Addr()}
	return tokenServer{t, plainClient(t, opts), open(t, opts)}
}

const meta = "redlock:meta"

// hinted returns an acquire that requests a fencing token of at least hint, with a MaxTTL of one hour.
func hinted(key string, hint uint64) quorum.Op {
	op := acquire(key)
	op.TokenHint, op.MaxTTL = hint, time.Hour
	return op
}

func (m tokenServer) token(op quorum.Op) uint64 {
	m.Helper()
	answer := ask(m, m.node, patience, op)
	wantVerdict(m, answer, quorum.Mine)
	return answer.Token
}

func (m tokenServer) wantToken(op quorum.Op, want uint64) {
	m.Helper()
	if got := m.token(op); got != want {
		m.Fatalf("%v of %q with hint %d = token %d, want %d", op.Kind, op.Key, op.TokenHint, got, want)
	}
}

// free releases the key of an acquire.
func (m tokenServer) free(op quorum.Op) {
	m.Helper()
	op.Kind, op.TTL = quorum.Release, 0
	wantVerdict(m, ask(m, m.node, patience, op), quorum.Mine)
}

// setBounds stores the upper bounds of the fencing counters: cur for the current period, prev for the previous period, and
// floor for all earlier periods (see tokens.lua). A period lasts one hour. The parameter ago is the number of periods that
// have passed since the bounds were last written.
func (m tokenServer) setBounds(ago int64, cur, prev, floor string) {
	m.Helper()
	testkit.Must(m, m.plain.Del(m.Context(), meta).Err())
	m.set("tmax", "3600000", "period", strconv.FormatInt(m.period()-ago, 10), "cur", cur, "prev", prev, "floor", floor)
}

func (m tokenServer) set(fields ...string) {
	m.Helper()
	testkit.Must(m, m.plain.HSet(m.Context(), meta, fields).Err())
}

// period returns the number of the current hour since 1970. If that hour is about to end, it waits for the next one.
func (m tokenServer) period() int64 {
	m.Helper()
	for {
		now := m.plain.Time(m.Context()).Val()
		left := now.Truncate(time.Hour).Add(time.Hour).Sub(now)
		if left > 10*time.Second {
			return now.Unix() / 3600
		}
		soon := time.NewTimer(left)
		<-soon.C
	}
}

// A key without a counter must get a token above every counter that may have expired. The server keeps an upper bound of
// those counters, called the floor, which starts at 10 here. After one period of MaxTTL, the floor rises to the previous
// period's bound (100). After two periods, it rises to the current period's bound (1000).
func TestToken_NewKeyGetsTokenAboveAllPossiblyExpiredCounters(t *testing.T) {
	t.Parallel()
	m := newTokenServer(t)
	tests := map[string]struct {
		ago  int64
		want uint64 // the token of a new key with the hint 1
	}{
		"in the same period":           {0, 11},
		"one period later":             {1, 101},
		"two periods later":            {2, 1001},
		"much later":                   {1000, 1001},
		"after the clock was set back": {-1, 1001},
	}
	for name, tc := range tests {
		t.Run(name, func(*testing.T) {
			m.setBounds(tc.ago, "1000", "100", "10")
			m.wantToken(hinted(name, 1), tc.want)
		})
	}
}

// The hint becomes the token if it exceeds both the counter and the floor. The tokens here have as many digits as real
// ones, which are microsecond timestamps.
func TestToken_EqualsClientsHintOnlyIfHintExceedsEarlierTokens(t *testing.T) {
	t.Parallel()
	m := newTokenServer(t)
	const second, base = 1_000_000, 1_700_000_000_000_000 // 2023
	tests := map[string]struct {
		ago                 int64
		counter, hint, want uint64
	}{
		"a new counter":                     {0, 0, base + 2*second, base + 2*second},
		"above the counter":                 {0, base + 2*second, base + 3*second, base + 3*second},
		"equal to the counter":              {0, base + 2*second, base + 2*second, base + 2*second + 1},
		"below the counter":                 {0, base + 2*second, base + second + 1, base + 2*second + 1},
		"at the floor":                      {0, 0, base + second, base + second + 1},
		"below the floor, over the counter": {0, base + 1, base + 2, base + second + 1},
		"above the stored upper bound":      {0, base + 2*second, base + 10*second, base + 10*second},
		"when counters may be forgotten":    {2, 0, base + 2*second, base + 9*second + 1},
		"when the clock was set back":       {-1, 0, base + 2*second, base + 9*second + 1},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			m.setBounds(tc.ago, fmt.Sprint(uint64(base+9*second)), "0", fmt.Sprint(uint64(base+second)))
			if tc.counter > 0 {
				testkit.Must(t, m.plain.Set(t.Context(), "redlock:token:"+name, tc.counter, time.Minute).Err())
			}
			m.wantToken(hinted(name, tc.hint), tc.want)
			if stored := m.plain.Get(t.Context(), "redlock:token:"+name).Val(); stored != fmt.Sprint(tc.want) {
				t.Errorf("the counter is %s after token %d", stored, tc.want)
			}
		})
	}
}

// The metadata field "cur" is an upper bound of the tokens of the current period. Tokens are microsecond timestamps, and the
// script keeps "cur" between the latest token and one second (1,000,000) above it. Repeated calls must leave the other
// metadata fields unchanged.
func TestToken_StoredUpperBoundStaysAheadOfCounter(t *testing.T) {
	t.Parallel()
	m := newTokenServer(t)
	m.setBounds(1, "1000", "2000", "10")
	m.set("run", "somebody else's")
	for range 3 {
		token := m.token(hinted("key", 5_000_001))
		got := m.plain.HGetAll(t.Context(), meta).Val()
		cur, err := strconv.ParseUint(got["cur"], 10, 64)
		testkit.Must(t, err)
		if cur < token || cur > token+1_000_000 {
			t.Errorf("cur = %d with a counter of %d, want at least that and up to a second more", cur, token)
		}
		delete(got, "cur")
		want := map[string]string{
			"run": "somebody else's", "tmax": "3600000", "period": strconv.FormatInt(m.period(), 10), "prev": "1000", "floor": "2000",
		}
		if !maps.Equal(got, want) {
			t.Errorf("meta = %v, want %v", got, want)
		}
		m.free(acquire("key"))
	}
}

// The server keeps the longest MaxTTL that any client has sent, and every counter lives twice that long.
func TestToken_CounterLifetimeFollowsLongestMaxTTL(t *testing.T) {
	t.Parallel()
	m := newTokenServer(t)
	for i, maxTTL := range []time.Duration{time.Minute, time.Hour, time.Second} {
		// the hint is well above the floor, which rises when a new MaxTTL changes the period
		hint := uint64(i+1) * 10_000_000
		op := hinted(fmt.Sprint("key ", i), hint)
		op.MaxTTL = maxTTL
		m.wantToken(op, hint)
		longest := min(max(maxTTL, time.Duration(i)*time.Hour), time.Hour)
		left := m.plain.PTTL(t.Context(), "redlock:token:"+op.Key).Val()
		if left > 2*longest || left < 2*longest-patience {
			t.Errorf("a counter lives for %v, want %v", left, 2*longest)
		}
	}
	if tmax := m.plain.HGet(t.Context(), meta, "tmax").Val(); tmax != "3600000" {
		t.Errorf("tmax = %s, want 3600000", tmax)
	}
}

// The server divides time into numbered periods of length MaxTTL, so a longer MaxTTL changes the number of the current
// period. After that change, the token floor must still be at least as high as every counter that may have expired.
func TestToken_StaysAboveExpiredCountersAfterMaxTTLIncreases(t *testing.T) {
	t.Parallel()
	m := newTokenServer(t)
	m.setBounds(0, "1000", "100", "10")
	op := hinted("key", 1)
	op.MaxTTL += time.Millisecond
	m.wantToken(op, 1001)
}

// If a counter or the metadata key holds invalid data, operations that need a token fail and change nothing. Operations
// without a token still work.
func TestToken_CorruptCounterFailsWithoutAcquiring(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		spoil []any
		words string
	}{
		"a word":              {[]any{"SET", "redlock:token:the key", "x"}, "redlock:token:the key is not a whole number below 2^53"},
		"a fraction":          {[]any{"SET", "redlock:token:the key", "1.5"}, "redlock:token:the key is not"},
		"negative":            {[]any{"SET", "redlock:token:the key", "-1"}, "redlock:token:the key is not"},
		"no number":           {[]any{"SET", "redlock:token:the key", "nan"}, "redlock:token:the key is not"},
		"infinite":            {[]any{"SET", "redlock:token:the key", "inf"}, "redlock:token:the key is not"},
		"too large":           {[]any{"SET", "redlock:token:the key", "9007199254740992"}, "redlock:token:the key is not"},
		"the largest":         {[]any{"SET", "redlock:token:the key", "9007199254740991"}, "redlock:token:the key would reach 2^53"},
		"a floor at the end":  {[]any{"HSET", meta, "floor", "9007199254740991"}, "redlock:token:the key would reach 2^53"},
		"no number in meta":   {[]any{"HSET", meta, "prev", "x"}, "redlock:meta is not a whole number"},
		"a counter of a list": {[]any{"RPUSH", "redlock:token:the key", "x"}, "WRONGTYPE"},
		"meta of a list":      {[]any{"RPUSH", meta, "x"}, "WRONGTYPE"},
	}
	m := newTokenServer(t)
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			testkit.Must(t, m.plain.FlushAll(t.Context()).Err())
			testkit.Must(t, m.plain.Do(t.Context(), tc.spoil...).Err())
			before := m.dump()
			code, _, _ := strings.Cut(tc.words+" ", " ")
			if code != "WRONGTYPE" {
				code = "ERR"
			}
			wantError(t, ask(t, m.node, patience, hinted("the key", 5)), code, true, tc.words)
			if after := m.dump(); after != before {
				t.Errorf("left %s, want %s", after, before)
			}
			wantVerdict(t, ask(t, m.node, patience, acquire("the key")), quorum.Mine)
			before = m.dump()
			wantVerdict(t, ask(t, m.node, patience, handOver("the key", 5)), quorum.Failed)
			if after := m.dump(); after != before {
				t.Errorf("a hand-over left %s, want %s", after, before)
			}
		})
	}
}

// handOver returns an operation that hands over the key of acquire(key), and requests a token.
func handOver(key string, hint uint64) quorum.Op {
	op := hinted(key, hint)
	op.Kind, op.Next = quorum.HandOver, "the next"
	return op
}

// dump returns all of the server's keys and values.
func (m tokenServer) dump() string {
	m.Helper()
	keys := m.plain.Keys(m.Context(), "*").Val()
	slices.Sort(keys)
	for i, key := range keys {
		keys[i] += "=" + m.plain.Dump(m.Context(), key).Val()
	}
	return fmt.Sprintf("%q", keys)
}

// A token costs one extra Redis command per acquire, plus a few per script call. An acquire without a token costs nothing
// extra.
func TestToken_CostsOneExtraCommandPerAcquire(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "a SET that returns what it finds")
	m := newTokenServer(t)
	m.token(hinted("warm", 1<<50)) // stores an upper bound slightly above 1<<50
	tests := map[string]struct {
		size int
		hint uint64
		most time.Duration // MaxTTL, if it differs from the warm-up's
		want map[string]int
	}{
		"without a token":                {10, 0, 0, map[string]int{"set": 10}},
		"one":                            {1, 1<<50 + 1, 0, map[string]int{"set": 2, "hmget": 1}},
		"ten":                            {10, 1<<50 + 1, 0, map[string]int{"set": 20, "hmget": 1}},
		"ten far ahead":                  {10, 1<<50 + 1e9, 0, map[string]int{"set": 20, "get": 1, "hmget": 3, "hset": 1}},
		"ten, where others allow longer": {10, 1<<50 + 1, time.Minute, map[string]int{"set": 20, "hmget": 1}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			batch := make([]quorum.Op, tc.size)
			for i := range batch {
				batch[i] = hinted(fmt.Sprint(name, i), tc.hint)
				batch[i].MaxTTL = cmp.Or(tc.most, batch[i].MaxTTL)
			}
			testkit.Must(t, m.plain.ConfigResetStat(t.Context()).Err())
			for _, answer := range askAll(t, m.node, batch) {
				wantVerdict(t, answer, quorum.Mine)
			}
			stats := m.plain.Info(t.Context(), "commandstats").Val()
			for _, command := range []string{"set", "get", "hmget", "hset", "del", "pttl", "pexpire", "exists"} {
				if got := number(t, stats, "cmdstat_"+command+`:calls=(\d+)`); got != tc.want[command] {
					t.Errorf("%d calls of %s, want %d", got, command, tc.want[command])
				}
			}
		})
	}
}
