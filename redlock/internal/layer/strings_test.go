package layer_test

import (
	"encoding/json"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

type bytesAsText []byte

func (b bytesAsText) MarshalText() ([]byte, error) { return b, nil }

// A ring contains itself, which its MarshalJSON method hides.
type ring struct{ Next *ring }

func (*ring) MarshalJSON() ([]byte, error) { return []byte(`"\ufffd"`), nil }

func TestCheckStrings_FindsOnlyStringsThatJSONChanges(t *testing.T) {
	const bad, replacement = "caf\xe9", "\ufffd"
	type inner struct{ Name string }
	type hidden struct {
		Shown   string
		Skipped string `json:"-"`
		private string
	}
	cycle := &ring{}
	cycle.Next = cycle
	tests := map[string]struct {
		value   any
		changed bool
	}{
		"valid text":                      {"café", false},
		"nil":                             {nil, false},
		"bytes":                           {[]any{[]byte(bad), replacement, (*inner)(nil)}, false},
		"a real replacement character":    {replacement, false},
		"the text of an escape":           {`\ufffd`, false},
		"an escape in raw JSON":           {json.RawMessage(`"\ufffd"`), false},
		"fields that are not encoded":     {hidden{replacement, bad, bad}, false},
		"a cycle":                         {cycle, false},
		"a string":                        {bad, true},
		"a key":                           {map[string]int{bad: 1}, true},
		"a nested field":                  {map[string][]*inner{"a": {{"ok"}, {bad}}}, true},
		"a field of an embedded struct":   {struct{ inner }{inner{bad}}, true},
		"the text of a MarshalText value": {[1]bytesAsText{bytesAsText(bad)}, true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			codec := layer.JSON[any]{}
			data, err := codec.Marshal(tc.value)
			if err != nil {
				t.Fatal(err)
			}
			if err := layer.CheckStrings(codec, tc.value, data); (err != nil) != tc.changed {
				t.Errorf("CheckStrings(%s) = %v, want an error: %v", data, err, tc.changed)
			}
		})
	}
	if err := layer.CheckStrings(layer.Raw[string]{}, bad, []byte(bad)); err != nil {
		t.Errorf("CheckStrings with the codec Raw = %v, want nil", err)
	}
}
