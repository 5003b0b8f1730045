package safetext_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/safetext"
)

func TestPrintable_EscapesControlCharactersAndInvalidBytes(t *testing.T) {
	const text, want = "caf\xe9 é \ufffd \"'\\ \x1b\n\u202e", `caf\xe9 é ` + "\ufffd" + ` "'\ \x1b\n\u202e`
	if got := safetext.Printable(text); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestKeepBytes_AddsBase64FieldOnlyForInvalidUTF8(t *testing.T) {
	type named struct {
		Name string `json:"name,omitempty"`
	}
	type document struct {
		named
		Count  int               `json:"count,omitempty"`
		Next   *named            `json:"next,omitempty"`
		Items  []named           `json:"items,omitempty"`
		Names  []string          `json:"names,omitempty"`
		Fields map[string]string `json:"fields,omitempty"`
	}
	tests := []struct {
		value any
		want  string
	}{
		{named{"é\ufffd"}, `{"name":"é` + "\ufffd" + `"}`},
		{document{named: named{"\xe9"}, Count: 1}, `{"name":"\ufffd","name_base64":"6Q==","count":1}`},
		{&document{Next: &named{"\xe9"}}, `{"next":{"name":"\ufffd","name_base64":"6Q=="}}`},
		{document{Items: []named{{"a"}, {"\x80"}}}, `{"items":[{"name":"a"},{"name":"\ufffd","name_base64":"gA=="}]}`},
		{document{Names: []string{"a", "\x80"}}, `{"names":["a","\ufffd"],"names_base64":["YQ==","gA=="]}`},
		{document{Fields: map[string]string{"a": "\x80"}}, `{"fields":{"a":"\ufffd"},"fields_base64":{"YQ==":"gA=="}}`},
		{document{Fields: map[string]string{"\x80": "a"}}, `{"fields":{"\ufffd":"a"},"fields_base64":{"gA==":"YQ=="}}`},
	}
	unescape := strings.NewReplacer(`\ufffd`, "\ufffd") // since Go 1.27, encoding/json writes the character itself
	for _, tc := range tests {
		encoded, err := json.Marshal(tc.value)
		got := string(safetext.KeepBytes(append(encoded, '\n'), tc.value))
		if unescape.Replace(got) != unescape.Replace(tc.want)+"\n" || err != nil {
			t.Errorf("%#v: got %s, %v, want %s", tc.value, got, err, tc.want)
		}
	}
}
