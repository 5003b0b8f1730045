package atomic

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// Codes at the beginning of the replies of all scripts.
const (
	codeNo    = 0  // the recipe's condition does not hold
	codeYes   = 1  // done
	codeType  = -1 // a key has the wrong type
	codeValue = -2 // a key holds an invalid value
)

// A reply is the reply of a script: a code and integers.
type reply struct {
	code    int64
	numbers []int64
}

var errMalformed = errors.New("malformed reply")

// decode parses the reply of a script. If the script found an unusable key, it returns a *CorruptError.
func (s script) decode(raw any, keys []string) (reply, error) {
	list, _ := raw.([]any)
	if len(list) == 0 {
		return reply{}, fmt.Errorf("%w: a %T, want a list", errMalformed, raw)
	}
	code, ok := list[0].(int64)
	if !ok {
		return reply{}, fmt.Errorf("%w: a %T as code, want an integer", errMalformed, list[0])
	}
	if code == codeType || code == codeValue {
		return reply{}, s.parseCorrupt(code, list[1:], keys)
	}
	answer := reply{code: code}
	for _, item := range list[1:] {
		n, ok := item.(int64)
		if !ok {
			return reply{}, fmt.Errorf("%w: a %T, want an integer", errMalformed, item)
		}
		answer.numbers = append(answer.numbers, n)
	}
	return answer, nil
}

// parseCorrupt returns the *CorruptError for a reply with the index of a key and its type or value.
func (s script) parseCorrupt(code int64, details []any, keys []string) error {
	if len(details) != 2 {
		return fmt.Errorf("%w: %d details of a key, want 2", errMalformed, len(details))
	}
	at, _ := details[0].(int64)
	found, ok := details[1].(string)
	if !ok || at < 1 || at > int64(len(keys)) {
		return fmt.Errorf("%w: the index of the key is out of range", errMalformed)
	}
	e := &CorruptError{Key: strings.Clone(keys[at-1]), Want: s.wants[at-1]}
	if code == codeType {
		e.Type = found
	} else {
		e.Value = found
	}
	return e
}

// is reports whether the reply has this code and this number of integers.
func (r reply) is(code int64, numbers int) bool { return r.code == code && len(r.numbers) == numbers }

// unexpected returns the error for a reply that the script never gives.
func (r reply) unexpected() error {
	return fmt.Errorf("%w: code %d with %d", errMalformed, r.code, r.numbers)
}

// maxMilliseconds is the longest duration in milliseconds, less one, so that callers can add one.
const maxMilliseconds = math.MaxInt64/int64(time.Millisecond) - 1

// milliseconds converts n to a duration, limited to maxMilliseconds.
func milliseconds(n int64) time.Duration {
	return time.Duration(min(n, maxMilliseconds)) * time.Millisecond
}
