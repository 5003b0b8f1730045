package taskqueue

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// A consumer that cannot handle a task passes it on to the other consumers. A round is enough passes to give every consumer
// a chance at the task. Passes within a round have no delay. At the end of a round, a task of an unknown kind is delayed
// with exponential backoff, and a task that cannot be decoded fails.
func TestPassOn_DelaysUnhandledTaskOnlyAfterAllConsumersHaveTried(t *testing.T) {
	otherKind, unreadable := error(&kindError{"x"}), error(&decodeError{errors.New("no JSON")})
	tests := map[string]struct {
		err       error
		consumers int
		passes    int
		delay     time.Duration
		ok        bool
	}{
		"unknown kind, first pass":                             {otherKind, 1, 0, 0, true},
		"unknown kind, last pass without a delay":              {otherKind, 1, 1, 0, true},
		"unknown kind, end of the first round":                 {otherKind, 1, 2, time.Second, true},
		"unknown kind, start of the second round":              {otherKind, 1, 3, 0, true},
		"unknown kind, end of the third round":                 {otherKind, 1, 8, 4 * time.Second, true},
		"unknown kind, maximum delay":                          {otherKind, 1, 2999, 10 * time.Minute, true},
		"unknown kind, ten consumers, within the first round":  {otherKind, 10, 17, 0, true},
		"unknown kind, ten consumers, end of the first round":  {otherKind, 10, 18, time.Second, true},
		"unknown kind, 5000 consumers, round length is capped": {otherKind, 5000, 31, time.Second, true},
		"undecodable, first pass":                              {unreadable, 1, 0, 0, true},
		"undecodable, fails at the end of the first round":     {unreadable, 1, 2, 0, false},
		"undecodable, ten consumers, within the first round":   {unreadable, 10, 17, 0, true},
	}
	for name, tc := range tests {
		j := &job{values: map[string]any{fieldPasses: fmt.Sprint(tc.passes)}}
		if delay, ok := passOn(j, tc.err, tc.consumers, 1); delay != tc.delay || ok != tc.ok {
			t.Errorf("%s: passOn() = %v, %v; want %v, %v", name, delay, ok, tc.delay, tc.ok)
		}
	}
}

// A task of an unknown kind or with an undecodable payload is passed to other consumers. Two kinds of task are not passed
// on: an entry without a payload, because no consumer can handle it, and a task whose handler returned an error.
func TestCannotHandle_TrueOnlyIfAnotherConsumerMightSucceed(t *testing.T) {
	for err, want := range map[error]bool{
		&kindError{"x"}: true, &decodeError{errors.New("no JSON")}: true, &decodeError{errNoPayload}: false, errors.New("broken"): false,
	} {
		if cannotHandle(err) != want {
			t.Errorf("cannotHandle(%v) = %v, want %v", err, !want, want)
		}
	}
}

// An undecodable task is dead-lettered only after all its retries. With the defaults that takes hours, which leaves time to
// deploy a consumer that can decode it.
func TestFailure_UndecodableTaskIsRetriedForHours(t *testing.T) {
	c, total := newConfig(), time.Duration(0)
	for retries := range DefaultRetries + 1 {
		j := &job{values: map[string]any{fieldRetryCount: fmt.Sprint(retries)}}
		f := c.failure(names{}, j, &decodeError{errors.New("no JSON")}, 0)
		if dead := f.Reason == reasonDecode; dead != (retries == DefaultRetries) {
			t.Errorf("after %d retries the reason is %q, want decode only after the last retry", retries, f.Reason)
		}
		if f.Reason == "" {
			total += f.Delay
		}
	}
	if total < time.Hour || total > 5*time.Hour {
		t.Errorf("the retries take %v, want 1 to 5 hours", total)
	}
}

func TestIsSchemaMismatch_DetectsJSONWithOnlyUnknownFields(t *testing.T) {
	type inner struct{ City string }
	type user struct {
		Name  string `json:"name"`
		inner        // embedded, so its fields count as fields of user
	}
	tests := map[string]struct {
		json string
		want bool
	}{
		"only unknown fields":        {`{"number": 1}`, true},
		"an empty object":            {`{}`, false},
		"an empty field":             {`{"name": ""}`, false},
		"a field name in upper case": {`{"NAME": ""}`, false},
		"an embedded field":          {`{"city": "", "number": 1}`, false},
		"null":                       {`null`, false},
		"a name that needs escapes":  {`{"\"<\u0000": 1}`, true},
	}
	for name, tc := range tests {
		if got := isSchemaMismatch(new(user), tc.json); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
		pointer := new(user)
		if got := isSchemaMismatch(&pointer, tc.json); got != tc.want {
			t.Errorf("%s, decoded as a pointer: %v, want %v", name, got, tc.want)
		}
	}
	if isSchemaMismatch(&user{Name: "ada"}, `{"number": 1}`) || isSchemaMismatch(new(struct{}), `{"number": 1}`) || isSchemaMismatch(new(time.Time), `{"number": 1}`) ||
		isSchemaMismatch(new(map[string]int), `{"number": 1}`) {
		t.Error("isSchemaMismatch() = true for a non-zero struct or a type without JSON fields, want false")
	}
}
