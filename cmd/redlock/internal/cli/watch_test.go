package cli

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// In a terminal, --watch truncates output that does not fit, and shows errors next to the last successful output.
func TestWatchDisplay_TruncatesOutputAndShowsErrors(t *testing.T) {
	var out bytes.Buffer
	d := display{screen: NewScreen(&out, func() (int, int) { return 20, 5 })}
	document := bytes.NewBufferString("a line that is too long\n2\n3\n4\n5\n6\n")
	if err := d.update(document, nil); err != nil || !strings.Contains(out.String(), "a line that is too "+clearToEnd+"\n2"+clearToEnd+"\n3"+clearToEnd+"\n"+clearBelow) {
		t.Errorf("got %q, %v, want the document truncated to the screen", out.String(), err)
	}
	out.Reset()
	if err := d.update(document, errors.New("gone")); err != nil || !strings.Contains(out.String(), "out of") {
		t.Errorf("after an error: got %q, %v, want the output marked as out of date", out.String(), err)
	}
}
