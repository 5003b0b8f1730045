package lua

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

const referenceHead = `-- reference.lua: generated from the files in quorum/redisnode/internal/lua. DO NOT EDIT.
--
-- This is the batch script without its fast paths, and with its comments. It is the specification of the batch script: tests
-- require the same replies and the same stored data from both. The headers of all files come first, and then the code.

local PREFIX = 'redlock:'

`

// optimizations are the sections that only make the batch script faster.
var optimizations = []string{"setup", "release-in-bulk", "read-hint-bounds", "fast-path", "check-for-waiters", "forget-cached-reads"}

func TestGeneratedScripts_IncludeCurrentReference(t *testing.T) {
	folder := os.DirFS(".")
	script, sections := referenceHead, map[string]string{}
	names := slices.DeleteFunc(partsIn(folder), func(name string) bool { return name == frameSection })
	for _, name := range append([]string{frameSection}, names...) {
		source, err := fs.ReadFile(folder, name)
		testkit.Must(t, err)
		parts := strings.Split(string(source), "\n--@section ")
		header := parts[0]
		if name == frameSection {
			at := strings.Index(header, "-- loadGeneralPath")
			header, sections[frameSection] = header[:at], header[at:]
		}
		script += strings.TrimRight(header, "\n") + "\n\n"
		for _, part := range parts[1:] {
			section, code, _ := strings.Cut(part, "\n")
			sections[section] += "-- " + name + "\n" + strings.TrimRight(code, "\n") + "\n\n"
		}
	}
	doctest.Golden(t, "generated/reference.lua", script+expand(sections, frameSection, ""))
}

// expand returns the indented code of a section, including the sections that it inserts.
func expand(sections map[string]string, name, indent string) (code string) {
	for line := range strings.Lines(strings.TrimRight(sections[name], "\n") + "\n") {
		before, inserted, inserts := strings.Cut(strings.TrimRight(line, "\n"), "--@insert ")
		switch {
		case line == "\n":
			code += line
		case !inserts:
			code += indent + line
		case !slices.Contains(optimizations, inserted):
			code += expand(sections, inserted, indent+before)
		}
	}
	return code
}
