package wire

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// The test checks the script arguments for several batches. The most common batch, which contains only plain releases, has
// the shortest encoding. Optional arguments come after the operations' parameters, and are present only if an operation
// needs them. Their order is: the TTL of the fencing counters, the server's run_id, and then each operation's waiter and
// token hint.
func TestEncode_ProducesScriptArguments(t *testing.T) {
	waiter := &quorum.Waiter{ID: "w-1", Waited: 25*ms + 1}
	tests := map[string]struct {
		run  string
		ops  []quorum.Op
		want string // the arguments after the script's SHA; _ is an empty argument
	}{
		"releases": {"run-1", []quorum.Op{
			{Kind: quorum.Release, Key: "a", Value: "v", Announce: true}, {Kind: quorum.Release, Key: "a", Value: "v", Announce: true},
		}, "2 a a ///17 v v"},
		"all kinds": {"", []quorum.Op{
			{Kind: quorum.Acquire, Key: "a", Value: "v1", TTL: 1500*ms + 1, NotAfter: 77},
			{Kind: quorum.Release, Key: "b", Value: "v2"},
			{Kind: quorum.Acquire, Key: "c", Value: "v3", TTL: 1500*ms + 1, NotAfter: 77},
			{Kind: quorum.Inspect, Key: "d", TTL: time.Hour},
		}, "4 a b c d 01022/7 v1 v2 v3 _ acquire ---- 1501 77 release ---- 0 0 inspect ---- 0 0"},
		"waiters": {"run-1", []quorum.Op{
			{Kind: quorum.Acquire, Key: "a", Value: "v1", TTL: ms, Waiter: waiter},
			{Kind: quorum.Release, Key: "b", Value: "v2", Announce: true},
			{Kind: quorum.HandOver, Key: "c", Value: "v3", Next: "v4", TTL: ms, Waiter: waiter, NotAfter: 77},
			{Kind: quorum.Release, Key: "d", Value: "v5", Announce: true, Waiter: waiter},
			{Kind: quorum.Acquire, Key: "e", Value: "v6", TTL: ms, Waiter: waiter, Announce: true},
			{Kind: quorum.Acquire, Key: "f", Value: "v7", TTL: ms, Announce: true},
			{Kind: quorum.Extend, Key: "g", Value: "v8", TTL: ms, Waiter: waiter, Announce: true},
			{Kind: quorum.Release, Key: "h", Value: "v9", TTL: ms, Waiter: waiter, Announce: true},
			{Kind: quorum.Release, Key: "i", Value: "v0", Waiter: waiter},
		}, "9 a b c d e f g h i 0/12345677/7 v1 v2 v3 v5 v6 v7 v8 v9 v0 " +
			"acquire w--- 1 0 handover w--- 1 77 release wt-- 0 0 acquire wt-- 1 0 acquire ---- 1 0 extend ---- 1 0 " +
			"release ---- 1 0 release ---- 0 0 0 run-1 w-1 25000 v4 w-1 25000 w-1 25000 w-1 25000"},
		"tokens": {"run-1", []quorum.Op{
			{Kind: quorum.Acquire, Key: "a", Value: "v1", TTL: ms, TokenHint: 11, MaxTTL: 30*ms + 1},
			{Kind: quorum.Acquire, Key: "b", Value: "v2", TTL: ms, TokenHint: quorum.MaxToken - 1, MaxTTL: 40 * ms, Waiter: waiter, Announce: true},
			{Kind: quorum.HandOver, Key: "c", Value: "v3", Next: "v4", TTL: ms, TokenHint: 13, MaxTTL: ms},
			{Kind: quorum.Raise, Key: "d", Value: "v5", Token: 14, MaxTTL: 50 * ms, TTL: time.Hour, TokenHint: 99, NotAfter: 77},
			{Kind: quorum.Acquire, Key: "e", Value: "v6", TTL: ms, MaxTTL: time.Hour},
			{Kind: quorum.Heal, Key: "f", Value: "v7", TTL: ms, TokenHint: 15, MaxTTL: time.Hour},
		}, "6 a b c d e f 0123455/7 v1 v2 v3 v5 v6 v7 " +
			"acquire --n- 1 0 acquire wtn- 1 0 handover --n- 1 0 raise --n- 0 0 acquire ---- 1 0 heal ---- 1 0 " +
			"100 run-1 11 w-1 25000 9007199254740991 v4 13 14"},
	}
	e := Encoder{Keys: PlainKeyspace} // all cases share one encoder, so they reuse its buffers
	for name, tc := range tests {
		encode := func(bySource bool) string {
			for _, op := range tc.ops {
				e.Add(&op, int64(op.NotAfter))
			}
			return string(e.Batch(64+7, tc.run, bySource))
		}
		args := strings.Fields("EVALSHA " + PlainKeyspace.Batch().SHA + " " + tc.want)
		want := fmt.Sprintf("*%d\r\n", len(args))
		for _, arg := range args {
			arg = strings.Trim(arg, "_")
			want += fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg)
		}
		if got := encode(false); got != want {
			t.Errorf("%s: encoded %q, want %q", name, got, want)
		}
		if got := encode(true); !strings.Contains(got, PlainKeyspace.Batch().Source) || !strings.Contains(got, "\r\n$4\r\nEVAL\r\n") {
			t.Errorf("%s: encoded by source: %.60q", name, got)
		}
	}
}

// decoded decodes a reply to n operations. The parameter words is the reply in RESP, written with a space for each CRLF and
// an underscore for each space.
func decoded(n int, words string) (*Reply, error) {
	d := NewDecoder(strings.NewReader(strings.ReplaceAll(strings.ReplaceAll(words, " ", "\r\n"), "_", " ") + "\r\n"))
	what, text, err := d.Begin()
	if err == nil {
		err = d.Finish(what, text, Expectation{Operations: n, Number: 7})
	}
	return &d.Reply, err
}

func TestDecode_ParsesBatchRepliesAndRejectsMalformedOnes(t *testing.T) {
	now := 1700000000*time.Second + 123456*time.Microsecond
	tests := map[string]struct {
		n     int
		words string
		want  string // empty if decoding must fail
	}{
		"no operations":                    {0, "*3 :1700000000 :123456 $4 00/7", "[]"},
		"numbers":                          {3, "*6 :1700000000 :123456 :1500 :-1 :-3 $4 00/7", "[{1500  :} {-1  :} {-3  :}]"},
		"a holder":                         {1, "*4 :1700000000 :123456 *2 :7 $2 me $4 00/7", "[{7 me *}]"},
		"an empty holder":                  {1, "*4 :1700000000 :123456 *2 :-1 $0  $4 00/7", "[{-1  *}]"},
		"ours, and others wait":            {1, "*4 :1700000000 :123456 *2 :7 :1 $4 00/7", "[{7  :}+]"},
		"ours, with a token":               {2, "*5 :1700000000 :123456 *3 :7 :0 $1 5 *3 :-1 :1 $16 9007199254740991 $4 00/7", "[{7  :}=5 {-1  :}+=9007199254740991]"},
		"a token that raised MaxTTL":       {2, "*5 :1700000000 :123456 *4 :7 :0 $1 5 :4000 :5 $4 00/7", "[{7  :}=5 {5  :}]"},
		"a MaxTTL that is a text":          {1, "*4 :1 :1 *4 :7 :0 $1 5 $1 4 $4 00/7", ""},
		"an error among others":            {2, "*5 :1700000000 :123456 -WRONGTYPE :5 $4 00/7", "[{0 WRONGTYPE -} {5  :}]"},
		"short reply for all successful":   {2, "$22 1700000000_123456_00/7", "[{-5  :} {-5  :}]"},
		"short reply with an invalid time": {2, "$23 1700000000_1234567_00/7", ""},
		"after a push message":             {1, ">2 $1 x *1 %1 :1 :2 *4 :1700000000 :123456 :5 $4 00/7", "[{5  :}]"},
		"of another batch":                 {1, "*4 :1700000000 :123456 :5 $4 00/8", ""},
		"short reply of another batch":     {1, "$22 1700000000_123456_00/6", ""},
		"short reply without a number":     {1, "$17 1700000000_123456", ""},
		"one too few":                      {2, "*4 :1700000000 :123456 :5 $4 00/7", ""},
		"one too many":                     {1, "*5 :1700000000 :123456 :5 :6 $4 00/7", ""},
		"cut off":                          {2, "*5 :1700000000 :123456 :5 $4 00/7", ""},
		"no request is pending":            {-1, "*3 :1700000000 :123456 $4 00/7", ""},
		"no list":                          {1, ":5", ""},
		"no time":                          {1, "*4 :1 :1000000 :5 $4 00/7", ""},
		"a negative time":                  {1, "*4 :-1 :5 :5 $4 00/7", ""},
		"a time that is a text":            {1, "*4 $1 1 :5 :5 $4 00/7", ""},
		"an unknown type":                  {1, "*4 :1 :1 +OK $4 00/7", ""},
		"a list of three":                  {1, "*4 :1 :1 *3 :1 :2 :3 $4 00/7", ""},
		"an integer as the holder":         {1, "*4 :1 :1 *2 :1 :3 $4 00/7", ""},
		"a null holder":                    {1, "*4 :1 :1 *2 :1 $-1 $4 00/7", ""},
		"a token too large":                {1, "*4 :1 :1 *3 :1 :0 $16 9007199254740992 $4 00/7", ""},
		"the token 0":                      {1, "*4 :1 :1 *3 :1 :0 $1 0 $4 00/7", ""},
		"a negative token":                 {1, "*4 :1 :1 *3 :1 :0 $2 -1 $4 00/7", ""},
		"a token in floating point":        {1, "*4 :1 :1 *3 :1 :0 $20 1.7637696001235e+15 $4 00/7", ""},
		"a token as a RESP integer":        {1, "*4 :1 :1 *3 :1 :0 :5 $4 00/7", ""},
		"an invalid integer":               {1, "*4 :1 :1 :x $4 00/7", ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got, err := decoded(tc.n, tc.words)
			if (err == nil) != (tc.want != "") {
				t.Fatalf("decoded %v, error %v; want %s", got.Results, err, tc.want)
			}
			if err == nil && (got.Time != now || text(got.Results) != tc.want) {
				t.Errorf("decoded %s at %v, want %s at %v", text(got.Results), got.Time, tc.want, now)
			}
		})
	}
	if got, err := decoded(5, "-BUSY Redis is busy"); err != nil || !strings.HasPrefix(got.Refusal, "BUSY") {
		t.Errorf("refusal %q, error %v", got.Refusal, err)
	}
}

func text(results []Result) string {
	words := make([]string, len(results))
	for i, r := range results {
		words[i] = fmt.Sprintf("{%d %s %c}", r.number, r.holder, r.what)
		if r.waiting {
			words[i] += "+"
		}
		if r.token > 0 {
			words[i] += fmt.Sprint("=", r.token)
		}
	}
	return "[" + strings.Join(words, " ") + "]"
}

func TestResult_ConvertsToAnswerForEachOperation(t *testing.T) {
	const now = 5 * time.Second
	mine := func(left time.Duration) quorum.Answer {
		return quorum.Answer{Verdict: quorum.Mine, Remaining: left, NodeTime: now}
	}
	waited := mine(1500 * ms)
	waited.Waiting = true
	numbered := mine(1500 * ms)
	numbered.Token = 5
	tests := map[string]struct {
		kind quorum.Kind
		r    Result
		want quorum.Answer // the zero value if the conversion must fail
	}{
		"mine":                       {quorum.Acquire, Result{number: 1500, what: ':'}, mine(1500 * ms)},
		"all as asked":               {quorum.Acquire, Result{number: -5, what: ':'}, numbered},
		"extended as asked":          {quorum.Extend, Result{number: -5, what: ':'}, mine(1500 * ms)},
		"inspected as asked":         {quorum.Inspect, Result{number: -5, what: ':'}, quorum.Answer{}},
		"mine, and now gone":         {quorum.Release, Result{number: 0, what: ':'}, mine(0)},
		"mine, without expiry":       {quorum.Extend, Result{number: -1, what: ':'}, mine(quorum.NoExpiry)},
		"mine, with an enormous TTL": {quorum.Extend, Result{number: 1 << 62, what: ':'}, mine(quorum.NoExpiry - 1)},
		"free":                       {quorum.Extend, Result{number: -2, what: ':'}, quorum.Answer{Verdict: quorum.Free, NodeTime: now}},
		"late":                       {quorum.Heal, Result{number: -3, what: ':'}, quorum.Answer{Verdict: quorum.Late, NodeTime: now}},
		"other":                      {quorum.Release, Result{number: 7, holder: "x", what: '*'}, quorum.Answer{Verdict: quorum.Other, Holder: "x", Remaining: 7 * ms, NodeTime: now}},
		"other, without expiry":      {quorum.Heal, Result{number: -1, holder: "x", what: '*'}, quorum.Answer{Verdict: quorum.Other, Holder: "x", Remaining: quorum.NoExpiry, NodeTime: now}},
		"handed over":                {quorum.HandOver, Result{number: 1500, what: ':', waiting: true}, waited},
		"nothing to hand over":       {quorum.HandOver, Result{number: -2, what: ':'}, quorum.Answer{Verdict: quorum.Free, NodeTime: now}},
		"handed over late":           {quorum.HandOver, Result{number: -3, what: ':'}, quorum.Answer{Verdict: quorum.Late, NodeTime: now}},
		"mine, with a token":         {quorum.Acquire, Result{number: 1500, what: ':', token: 5}, numbered},
		"raised":                     {quorum.Raise, Result{number: 1500, what: ':', token: 5}, numbered},
		"nothing to raise":           {quorum.Raise, Result{number: -2, what: ':'}, quorum.Answer{Verdict: quorum.Free, NodeTime: now}},
		"raised late":                {quorum.Raise, Result{number: -3, what: ':'}, quorum.Answer{}},
		"free, with a token":         {quorum.HandOver, Result{number: -2, what: ':', token: 5}, quorum.Answer{}},
		"free, and others wait":      {quorum.HandOver, Result{number: -2, what: ':', waiting: true}, quorum.Answer{}},
		"free, for an acquire":       {quorum.Acquire, Result{number: -2, what: ':'}, quorum.Answer{}},
		"late, for an extend":        {quorum.Extend, Result{number: -3, what: ':'}, quorum.Answer{}},
		"an unknown code":            {quorum.Extend, Result{number: -4, what: ':'}, quorum.Answer{}},
		"other, but gone":            {quorum.Extend, Result{number: -2, holder: "x", what: '*'}, quorum.Answer{}},
		"an error":                   {quorum.Extend, Result{what: '-', holder: "OOM"}, quorum.Answer{}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			tc.r.time = now
			got, err := tc.r.Answer(&quorum.Op{Kind: tc.kind, TTL: 1500 * ms, TokenHint: 5})
			if got != tc.want || (err != nil) != (tc.want == quorum.Answer{}) {
				t.Errorf("answer(%v) to %v = %+v, %v; want %+v", tc.r, tc.kind, got, err, tc.want)
			}
		})
	}
}

func TestDecode_ParsesGuardState(t *testing.T) {
	const run, numbers = "$3 abc", ":5 :6 :3 :30000 :5 :9 :100 :200 :10000 :2"
	guard := &quorum.Guard{MaxTTL: time.Second, Fleet: "f", Size: 5}
	tests := map[string]struct {
		words string
		want  quorum.GuardState
		err   string
	}{
		"a server that is open": {"*11 " + run + " " + numbers, quorum.GuardState{
			RunID: "abc", FirstAsked: 5 * time.Microsecond, Uptime: 6 * time.Second, Open: true, Opened: true,
			MaxTTL: 30 * time.Second, Lowered: 10 * time.Second, Size: 5, MaxCounter: 9, Replicas: 2,
		}, ""},
		"the server belongs to a fleet of three": {words: "*1 :3", err: "one of 3 nodes"},
		"nothing":                                {words: "*0", err: "malformed"},
		"too little":                             {words: "*9 " + run + " :5 :6 :3 :30000 :5 :9 :100 :200", err: "malformed"},
		"no run":                                 {words: "*10 " + numbers, err: "malformed"},
		"a negative number":                      {words: "*11 " + run + " :5 :6 :3 :30000 :5 :-9 :100 :200 :0 :0", err: "malformed"},
		"something else":                         {words: "*11 " + run + " :5 :6 :3 +OK :5 :9 :100 :200 :0 :0", err: "malformed"},
		"too much":                               {words: "*99 " + run + " " + numbers, err: "malformed"},
		"no list":                                {words: ":1", err: "malformed"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			d := NewDecoder(strings.NewReader(strings.ReplaceAll(tc.words, " ", "\r\n") + "\r\n"))
			what, text, err := d.Begin()
			if err == nil {
				err = d.Finish(what, text, Expectation{Operations: 1, IsGuardCall: true})
			}
			var got *quorum.GuardState
			if err == nil {
				got, _, err = d.Reply.Guard.State(guard)
			}
			switch {
			case tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err)):
				t.Errorf("state %+v, error %v; want an error with %q", got, err, tc.err)
			case tc.err == "" && (err != nil || *got != tc.want):
				t.Errorf("state %+v, error %v; want %+v", got, err, tc.want)
			}
		})
	}
}

// Any reply to the restart guard's script decodes to a valid state or to an error.
func FuzzDecodeGuard(f *testing.F) {
	f.Add([]byte("*9\r\n$3\r\nabc\r\n:5\r\n:6\r\n:3\r\n:30000\r\n:5\r\n:9\r\n:100\r\n:200\r\n"))
	f.Add([]byte("*1\r\n:3\r\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		d := NewDecoder(bytes.NewReader(text))
		what, line, err := d.Begin()
		if err == nil {
			err = d.Finish(what, line, Expectation{Operations: 1, IsGuardCall: true})
		}
		if err != nil || d.Reply.Refusal != "" {
			return
		}
		s, now, err := d.Reply.Guard.State(&quorum.Guard{Size: 3})
		if err == nil && (s.RunID == "" || s.FirstAsked < 0 || s.Uptime < 0 || s.MaxTTL < 0 || s.Size < 0 || now < 0) {
			t.Errorf("state %+v at %v", s, now)
		}
	})
}

// Any reply to a batch decodes to one valid answer per operation, or to an error.
func FuzzDecode(f *testing.F) {
	for _, reply := range []string{
		"*4\r\n:1\r\n:2\r\n:3\r\n", "*4\r\n:1\r\n:2\r\n*2\r\n:-1\r\n$1\r\nx\r\n", "-NOSCRIPT x\r\n", ">1\r\n$3\r\nabc\r\n*3\r\n:1\r\n:2\r\n",
		"*4\r\n:1\r\n:2\r\n*3\r\n:1\r\n:1\r\n$2\r\n17\r\n",
	} {
		f.Add(uint8(quorum.Acquire), 1, []byte(reply+"$2\r\n00\r\n"))
		f.Add(uint8(quorum.Release), 0, []byte(reply+"$2\r\n00\r\n"))
	}
	f.Fuzz(func(t *testing.T, kind uint8, n int, text []byte) {
		d := NewDecoder(bytes.NewReader(text))
		what, line, err := d.Begin()
		if err == nil {
			err = d.Finish(what, line, Expectation{Operations: n})
		}
		if err != nil || d.Reply.Refusal != "" || what == '-' {
			return
		}
		if len(d.Reply.Results) != n || d.Reply.Time < 0 {
			t.Fatalf("%d answers to %d questions at %v", len(d.Reply.Results), n, d.Reply.Time)
		}
		for _, r := range d.Reply.Results {
			a, err := r.Answer(&quorum.Op{Kind: quorum.Kind(kind)})
			if err == nil && (!a.Answered() || a.Remaining < 0 || a.Holder != "" && a.Verdict != quorum.Other ||
				a.Token != 0 && a.Verdict != quorum.Mine || a.Token >= quorum.MaxToken) {
				t.Errorf("answer %+v", a)
			}
		}
	})
}
