package safetext_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/safetext"
)

func TestSummary_StaysShort(t *testing.T) {
	short, long := errors.New("id is empty"), errors.New("name "+strings.Repeat("é", 1<<16)+" is too long")
	for _, tc := range []struct {
		err        error
		start, end string
	}{
		{errors.Join(short, short), "id is empty; id", "empty; id is empty"},
		{errors.Join(slices.Repeat([]error{short}, 10_000)...), "id is empty; ", "; and 9884 more"},
		{long, "name é", "é is too long"},
	} {
		if got := safetext.Summary(tc.err); len(got) > 2000 || !strings.HasPrefix(got, tc.start) || !strings.HasSuffix(got, tc.end) {
			t.Errorf("got %.3000q, want a short text from %q to %q", got, tc.start, tc.end)
		}
	}
}

func TestJSONWriter_EscapesControlCharacters(t *testing.T) {
	const name = "café\x1b\x7f\u009b\u202e\U000e0001"
	var out strings.Builder
	if err := json.NewEncoder(safetext.JSONWriter(&out)).Encode(name); err != nil {
		t.Fatal(err)
	}
	if want := `"café\u001b\u007f\u009b\u202e\udb40\udc01"` + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
	var decoded string
	if err := json.Unmarshal([]byte(out.String()), &decoded); err != nil || decoded != name {
		t.Errorf("the output decodes to %q, %v; want the original text", decoded, err)
	}
}
