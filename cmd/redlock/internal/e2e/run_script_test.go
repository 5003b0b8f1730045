//go:build unix

package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
)

func TestRun_ExplainsWhyScriptCannotStart(t *testing.T) {
	t.Parallel()
	f, folder := newFleet(t), t.TempDir()
	broken := filepath.Join(folder, "broken")
	clitest.WriteProgram(t, broken, "#!/missing/python\n")
	const crlf, bom = "Windows line endings (CRLF)", "byte order mark (BOM)"
	tests := map[string]struct {
		text         string
		code         int
		stdout, says string
	}{
		"no #!":                    {`echo "$1|$2|$REDLOCK_NAME"; exit 3`, 3, "a b|-c|script\n", ""},
		"an empty #!":              {"#!\necho ran\n", 0, "ran\n", ""},
		"an empty file":            {"", 0, "", ""},
		"its own exit code 127":    {"#!/usr/bin/env sh\nexit 127\n", 127, "", ""},
		"binary data":              {"echo\x00 ran\n", 126, "", "exec format error"},
		"a missing interpreter":    {"#! /missing/python -u\n", 127, "", `its interpreter "/missing/python" does not exist`},
		"a relative interpreter":   {"#!sh\n", 127, "", `its interpreter "./sh" does not exist`},
		"a folder as interpreter":  {"#!/\n", 126, "", `its interpreter "/" cannot be executed`},
		"a broken interpreter":     {"#!" + broken + "\n", 127, "", `cannot be executed: its interpreter "/missing/python" does not exist`},
		"missing behind env":       {"#!/usr/bin/env no-such-python\n", 127, "", `its interpreter "no-such-python" was not found in PATH`},
		"missing behind env -S":    {"#!/usr/bin/env -S no-such-python -u\n", 127, "", `its interpreter "no-such-python" was not found in PATH`},
		"CRLF":                     {"#!/bin/sh\r\necho ran\r\n", 127, "", crlf},
		"CRLF behind env":          {"#!/usr/bin/env sh\r\necho ran\r\n", 127, "", crlf},
		"CRLF behind an option":    {"#!/bin/sh -e\r\necho ran\r\n", 2, "", crlf},
		"CRLF without #!":          {"echo ran\r\n", 126, "", crlf},
		"a BOM":                    {"\xef\xbb\xbf#!/bin/sh\necho ran\n", 126, "", bom},
		"a BOM without #!":         {"\xef\xbb\xbfecho ran\n", 126, "", bom},
		"UTF-16":                   {"\xff\xfe#\x00!\x00", 126, "", bom},
		"a missing dynamic loader": {withoutLoader(), 127, "", `its dynamic loader "/lib`},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if tc.text == "" && tc.code != 0 {
				t.Skip("/bin/sh is not a dynamically linked ELF program")
			}
			script := filepath.Join(t.TempDir(), "job")
			clitest.WriteProgram(t, script, tc.text)
			f.start(t, "run", "--wait", "1m", "--ttl", "20s", "script", "--", script, "a b", "-c").prints(tc.code, tc.stdout, tc.says)
		})
	}
}

// withoutLoader returns a copy of /bin/sh whose dynamic loader does not exist, or "" if /bin/sh uses no loader.
func withoutLoader() string {
	program := must(os.ReadFile("/bin/sh"))
	if !bytes.Contains(program[:min(len(program), 4096)], []byte("/ld-")) {
		return ""
	}
	return string(bytes.Replace(program, []byte("/ld-"), []byte("/no-"), 1))
}
