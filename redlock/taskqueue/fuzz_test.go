package taskqueue

import (
	"encoding/binary"
	"errors"
	"testing"
	"time"
)

// raw turns bytes into a reply: nested lists of integers, strings and nil.
func raw(data []byte, depth int) (value any, rest []byte) {
	if len(data) < 2 {
		return nil, nil
	}
	kind, n, data := data[0]%5, int(data[1]), data[2:]
	switch {
	case kind == 0:
		return int64(n) - 3, data
	case kind == 1:
		n = min(n, len(data))
		return string(data[:n]), data[n:]
	case kind == 2 && len(data) >= 8:
		return int64(binary.BigEndian.Uint64(data)), data[8:]
	case kind == 3 && depth < 4:
		list := []any{}
		for range n % 6 {
			var item any
			item, data = raw(data, depth+1)
			list = append(list, item)
		}
		return list, data
	}
	return nil, data
}

// FuzzReplies parses replies that no script gives. Each parser returns a value or a documented error, and does not
// panic.
func FuzzReplies(f *testing.F) {
	f.Add([]byte{3, 4, 1, 0, 3, 0, 3, 0, 3, 0})
	f.Add([]byte{3, 2, 0, 4, 1, 1, 'x'})
	f.Add([]byte{3, 4, 1, 0, 3, 1, 3, 3, 1, 3, '1', '-', '1', 0, 4, 3, 2, 1, 1, 'a', 1, 1, 'b', 3, 0, 3, 0})
	a := Attempt{Stream: "s", Group: "g", Consumer: "c", ID: "1-1", Deliveries: 1}
	known := []error{ErrUnknown, ErrSettled, ErrAttemptLost, ErrDeleted, ErrStale}
	f.Fuzz(func(t *testing.T, data []byte) {
		reply, _ := raw(data, 0)
		_, e1 := parseReclaimReply(reply, a.member())
		fate, e2 := parseFailReply(reply, a)
		_, e3 := parseReceipt(reply)
		codes, e4 := parseCodes("x", reply, nil, 2)
		for i, err := range []error{e1, e2, e3, e4} {
			ok := err == nil
			for _, each := range known {
				ok = ok || errors.Is(err, each)
			}
			if !ok {
				t.Errorf("reader %d of %v: %v", i, reply, err)
			}
		}
		if e2 == nil && (fate < Retried || fate > DeadLettered) || e4 == nil && len(codes) != 2 {
			t.Errorf("%v was read as %v, %v", reply, fate, codes)
		}
	})
}

// FuzzEntries decodes entries that no Producer has made.
func FuzzEntries(f *testing.F) {
	f.Add("payload", `"p"`, "retry_count", "1", "1700000000000-0")
	f.Add("h:x", "y", "timestamp", "99999999999999999999", "x")
	f.Fuzz(func(t *testing.T, k1, v1, k2, v2, id string) {
		j := &job{attempt: Attempt{ID: id, Deliveries: 1}, values: map[string]any{k1: v1, k2: v2}}
		task, err := decode(JSON[string](), j)
		if err != nil {
			if _, ok := errors.AsType[*decodeError](err); !ok {
				t.Errorf("error %v is no decodeError", err)
			}
			return
		}
		if task.Retries < 0 || task.Deliveries < 1 || task.Published.Year() > 9999 {
			t.Errorf("task %+v", task)
		}
		e := Entry{Fields: stringFields(j.values)}
		if e.RetryCount() < 0 || e.Published().Year() > 9999 {
			t.Errorf("entry %+v", e)
		}
	})
}

// Leaders notice a changed schedule by its digest.
func TestDigest(t *testing.T) {
	seen := make(map[string]string)
	add := func(name string, s Schedule) {
		t.Helper()
		if other := seen[digest(s)]; other != "" {
			t.Errorf("%s has the digest of %s", name, other)
		}
		seen[digest(s)] = name
	}
	for _, every := range []time.Duration{10 * time.Millisecond, 20 * time.Second, time.Minute, time.Hour, 24 * time.Hour, 48 * time.Hour} {
		add(every.String(), Every(every))
	}
	for _, line := range []string{
		"0 2 * * *", "0 3 * * *", "30 2 * * *", "* 2 * * *", "0 2,14 * * *", "0 2 * * 1-5", "0 2 1 * *", "0 2 1,15 * *", "0 0 1 1 *", "0 0 1 7 *",
		"0 0 29 2 *", "*/5 8-17 * * *", "*/5 8-18 * * *", "0 * * 6 *",
	} {
		s, err := Cron(line, nil)
		if err != nil {
			t.Fatal(err)
		}
		add(line, s)
	}
	if place, err := time.LoadLocation("Europe/London"); err == nil {
		s, _ := Cron("0 2 * * *", place)
		add("0 2 * * * in London", s)
	}
}

func TestCronRefuses(t *testing.T) {
	for _, line := range []string{"", "* * * *", "60 * * * *", "* * 0 * *", "* * * 13 *", "* * * * 8", "a * * * *", "5-1 * * * *", "*/0 * * * *", "0 0 30 2 *", "@never", "-1 * * * *", "1,,2 * * * *"} {
		if _, err := Cron(line, nil); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}

func TestMissed(t *testing.T) {
	at := func(s float64) time.Time { return time.Unix(0, 0).Add(time.Duration(s * float64(time.Second))) }
	tests := map[string]struct {
		last, now float64
		most      int
		want      []float64
	}{
		"nothing yet":              {0, 9, 5, nil},
		"one":                      {0, 10, 5, []float64{10}},
		"just before the next":     {0, 19.9, 5, []float64{10}},
		"several":                  {5, 35, 5, []float64{10, 20, 30}},
		"the latest of many":       {0, 1000, 2, []float64{990, 1000}},
		"a clock that went back":   {100, 50, 5, nil},
		"none older than a day":    {0, 10 * 86400, 1e6, nil},
		"last is a tick by itself": {10, 20, 5, []float64{20}},
	}
	for name, tc := range tests {
		got := missedTicks(Every(10*time.Second), at(tc.last), at(tc.now), tc.most)
		if tc.most == 1e6 {
			if len(got) != 8640 {
				t.Errorf("%s: %d ticks, want those of a day", name, len(got))
			}
			continue
		}
		if len(got) != len(tc.want) {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
			continue
		}
		for i, tick := range got {
			if !tick.Equal(at(tc.want[i])) {
				t.Errorf("%s: %v, want %v", name, got, tc.want)
			}
		}
	}
}

// A between is due half a millisecond after every multiple of ten seconds.
type between struct{}

func (between) Next(t time.Time) time.Time {
	const late = 500 * time.Microsecond
	return Every(10 * time.Second).Next(t.Add(-late)).Add(late)
}

// The server stores ticks in milliseconds. A leader must not request the last tick again because of that.
func TestATickBetweenMillisecondsComesOnce(t *testing.T) {
	noted := time.Unix(10, 0)
	if again := missedTicks(between{}, noted, noted.Add(9*time.Second), 5); len(again) != 0 {
		t.Errorf("after the tick that was noted as %v: %v, want none", noted, again)
	}
	if next := missedTicks(between{}, noted, noted.Add(11*time.Second), 5); len(next) != 1 {
		t.Errorf("the next tick: %v, want one", next)
	}
}

func TestReady(t *testing.T) {
	tests := map[string]struct {
		took              time.Duration
		concurrency, most int
		want              int
	}{
		"no time at all":    {0, 10, 256, 256},
		"a microsecond":     {time.Microsecond, 10, 256, 256},
		"a millisecond":     {time.Millisecond, 10, 256, 100},
		"10 ms":             {10 * time.Millisecond, 10, 256, 10},
		"100 ms":            {100 * time.Millisecond, 10, 256, 1},
		"a second":          {time.Second, 10, 256, 0},
		"turned off":        {time.Microsecond, 10, 0, 0},
		"one worker, 1 min": {time.Minute, 1, 256, 0},
	}
	for name, tc := range tests {
		if got := prefetchTarget(tc.took, tc.concurrency, tc.most); got != tc.want {
			t.Errorf("%s: %d, want %d", name, got, tc.want)
		}
	}
}
