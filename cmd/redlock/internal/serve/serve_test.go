package serve

import (
	"bytes"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
)

func TestReadPassword_DecodesWindowsEncodingsOrWarns(t *testing.T) {
	tests := map[string]struct{ saved, password, warning string }{
		"the first line":              {"hunter2\nignored", "hunter2", ""},
		"UTF-8 with a BOM":            {"\ufeffhunter2\r\n", "hunter2", ""},
		"from PowerShell, in UTF-16":  {"\xff\xfe" + clitest.AsUTF16("hunter2\r\n"), "hunter2", ""},
		"UTF-16 without a BOM":        {clitest.AsUTF16("hunter2\r\n"), "hunter2", ""},
		"trailing space from cmd.exe": {"hunter2 \r\n", "hunter2 ", "ends with white space"},
		"Windows-1252":                {"h\xfcnter2\n", "h\xfcnter2", "is not valid UTF-8"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			var errs bytes.Buffer
			got, err := readPassword(&cli.Env{Stdin: iotest.OneByteReader(strings.NewReader(tc.saved)), Stderr: &errs})
			if err != nil || got != tc.password {
				t.Errorf("readPassword(%q) = %q, %v, want %q", tc.saved, got, err, tc.password)
			}
			if said := errs.String(); !strings.Contains(said, tc.warning) || (tc.warning == "") != (said == "") {
				t.Errorf("got the warning %q, want %q", said, tc.warning)
			}
		})
	}
}

func TestReadyDocument_NamesSourceOfNodeList(t *testing.T) {
	text := ReadyDocument{Mode: ModeNodes, Nodes: []string{"a:1"}, nodesOrigin: "REDLOCK_NODES"}.String()
	if !strings.HasPrefix(text, "lock nodes   a:1, from REDLOCK_NODES\n") {
		t.Errorf("got %q, want the first line to name REDLOCK_NODES", text)
	}
}
