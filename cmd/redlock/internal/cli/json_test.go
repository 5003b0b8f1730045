package cli

import (
	"errors"
	"strings"
	"testing"
)

func TestJSON_EscapesTerminalControls(t *testing.T) {
	var out strings.Builder
	if err := errors.Join(writeJSON(&out, "a\u009b"), WriteJSONLine(&out, "b\u202e")); err != nil {
		t.Fatal(err)
	}
	if want := `"a\u009b"` + "\n" + `"b\u202e"` + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestExplain_ShortensALongError(t *testing.T) {
	got := Explain(errors.New("the value " + strings.Repeat("x", 2*maxExplanation) + " is invalid"))
	if len(got) > maxExplanation+len("...") || !strings.HasSuffix(got, "x is invalid") {
		t.Errorf("got %d bytes that end in %q, want a shortened text that keeps its end", len(got), got[len(got)-20:])
	}
}
