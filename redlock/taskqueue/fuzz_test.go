package taskqueue

import (
	"encoding/binary"
	"errors"
	"testing"
)

// fuzzReply turns bytes into a Redis reply: nested lists of integers, strings and nil.
func fuzzReply(data []byte, depth int) (value any, rest []byte) {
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
			item, data = fuzzReply(data, depth+1)
			list = append(list, item)
		}
		return list, data
	}
	return nil, data
}

// FuzzReplies gives arbitrary replies to the parsers of script replies. Each parser must return a value or a documented
// error, and must not panic.
func FuzzReplies(f *testing.F) {
	f.Add([]byte{3, 4, 1, 0, 3, 0, 3, 0, 3, 0})
	f.Add([]byte{3, 2, 0, 4, 1, 1, 'x'})
	f.Add([]byte{3, 4, 1, 0, 3, 1, 3, 3, 1, 3, '1', '-', '1', 0, 4, 3, 2, 1, 1, 'a', 1, 1, 'b', 3, 0, 3, 0})
	a := Attempt{Stream: "s", Group: "g", Consumer: "c", ID: "1-1", Deliveries: 1}
	known := []error{ErrUnknown, ErrSettled, ErrAttemptLost, ErrDeleted, ErrStale}
	f.Fuzz(func(t *testing.T, data []byte) {
		reply, _ := fuzzReply(data, 0)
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
				t.Errorf("parser %d on reply %v returned the undocumented error %v", i, reply, err)
			}
		}
		if e2 == nil && (fate < Retried || fate > DeadLettered) || e4 == nil && len(codes) != 2 {
			t.Errorf("%v was read as %v, %v", reply, fate, codes)
		}
	})
}

// FuzzEntries decodes stream entries with arbitrary fields, such as other programs might add.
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
			t.Errorf("decoded task %+v has a count or a time out of range", task)
		}
		e := Entry{Fields: stringFields(j.values)}
		if e.RetryCount() < 0 || e.Published().Year() > 9999 {
			t.Errorf("entry %+v has a retry count or a time out of range", e)
		}
	})
}
