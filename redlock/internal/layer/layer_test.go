package layer_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

func TestConfigAndContextErrors_HaveExpectedMessages(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	stopped, stop := context.WithCancelCause(t.Context())
	stop(errors.New("the program stops"))
	tests := map[string]struct {
		err  error
		want string // empty for nil
	}{
		"no fault":                        {layer.ConfigError("leader", nil, nil), ""},
		"several faults":                  {layer.ConfigError("leader", errors.New("a is 0"), nil, errors.New("b is 0")), "leader: a is 0; b is 0"},
		"a context":                       {layer.CheckContext(t.Context()), ""},
		"no context":                      {layer.CheckContext(nil), "ctx is nil: use context.Background()"}, //nolint:staticcheck // a nil context is the input under test
		"an active context":               {layer.ContextError(t.Context(), "leader"), ""},
		"a canceled context":              {layer.ContextError(ended, "leader"), "leader: context canceled"},
		"a context canceled with a cause": {layer.ContextError(stopped, "leader"), "leader: context canceled: the program stops"},
	}
	for name, tc := range tests {
		text := ""
		if tc.err != nil {
			text = tc.err.Error()
		}
		if text != tc.want {
			t.Errorf("%s: error %q, want %q", name, text, tc.want)
		}
	}
	if fault, is := errors.AsType[*redlock.ConfigError](layer.ConfigError("leader", errors.New("a is 0"))); !is || fault.Package != "leader" {
		t.Errorf("ConfigError returns %#v, want a *redlock.ConfigError of leader", fault)
	}
}

// An overdue context has a deadline in the past, but its Err method still returns nil.
type overdue struct{ context.Context }

func (overdue) Deadline() (time.Time, bool) { return time.Unix(1, 0), true }

func TestEndOf_ReturnsErrorIfContextIsCanceledOrPastDeadline(t *testing.T) {
	reason := errors.New("the program stops")
	stopped, stop := context.WithCancelCause(t.Context())
	stop(reason)
	later, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	tests := map[string]struct {
		ctx  context.Context
		want []error // nil if the context is still active
	}{
		"no deadline":                {t.Context(), nil},
		"a deadline to come":         {later, nil},
		"cancelled for a reason":     {stopped, []error{context.Canceled, reason}},
		"a deadline that has passed": {overdue{t.Context()}, []error{context.DeadlineExceeded}},
	}
	for name, tc := range tests {
		err := layer.EndOf(tc.ctx)
		if (err != nil) != (tc.want != nil) {
			t.Errorf("%s: EndOf = %v, want %v", name, err, tc.want)
		}
		for _, want := range tc.want {
			if !errors.Is(err, want) {
				t.Errorf("%s: EndOf = %v, want %v", name, err, want)
			}
		}
	}
}

func TestCallHook_CallsHookAndIgnoresNil(t *testing.T) {
	got := ""
	layer.CallHook(func(event string) { got = event }, "lost")
	layer.CallHook(nil, "found")
	if got != "lost" {
		t.Errorf("the hook got %q, want %q", got, "lost")
	}
}

func TestCodecs_RoundTripValues(t *testing.T) {
	type codec interface {
		Marshal(value string) ([]byte, error)
		Unmarshal(data []byte) (string, error)
	}
	tests := map[string]struct {
		codec codec
		want  string
	}{
		"JSON": {layer.JSON[string]{}, `"a\"b"`},
		"raw":  {layer.Raw[string]{}, `a"b`},
	}
	for name, tc := range tests {
		data, err := tc.codec.Marshal(`a"b`)
		if err != nil || string(data) != tc.want {
			t.Errorf("%s: Marshal returns %q, %v, want %q", name, data, err, tc.want)
		}
		if value, err := tc.codec.Unmarshal(data); err != nil || value != `a"b` {
			t.Errorf("%s: Unmarshal returns %q, %v, want what was encoded", name, value, err)
		}
	}
}
