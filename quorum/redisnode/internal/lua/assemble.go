package lua

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strconv"
	"strings"
)

// The batch script is written as one Lua file per operation, but Redis needs a single script, and creates all functions and
// locals of a script anew on every call. So the files are joined as text, by these rules:
//
//   - A line "--@section NAME" starts a section, which extends to the next section or to the end of the file. The code of
//     dispatch.lua before its first section is the frame of the script.
//   - A line "--@insert NAME" is replaced with all sections of that name, in the alphabetical order of their files.
//   - A line "local UPPER_CASE = VALUE" defines a constant for all files. The line is removed, and each use is replaced with
//     the value. VALUE is an integer, string.byte('c'), 'text', or PREFIX .. 'text', where PREFIX is the prefix of the
//     library's keys.
//   - Comments, indentation and empty lines are removed. Strings must use single quotes, and comments must be line comments.
//   - Wherever the code continues from another file or section, a comment names that file and section.

const (
	// frameSection is the name under which the frame of the script is stored among the sections.
	frameSection = "dispatch.lua"
	// batchTitle is the first line of the batch script. The simulated servers of package chaos recognize it by this line.
	batchTitle = "-- batch.lua: generated from the files in quorum/redisnode/internal/lua. DO NOT EDIT.\n"
)

var (
	luaConstant = regexp.MustCompile(`^local ([A-Z][A-Z_]+) = (?:(-?\d+)|string\.byte\('(.)'\)|(PREFIX \.\. )?'([\w:-]*)')$`)
	// luaToken matches a string, a comment or an upper-case name. Strings are matched so that their content is left alone.
	luaToken = regexp.MustCompile(`'[^']*'|--.*|\b[A-Z][A-Z_]+\b`)
)

// A line is a line of code. origin names its file and section.
type line struct{ code, origin string }

// An assembler joins Lua files into the batch script.
type assembler struct {
	prefix    string
	constants map[string]string
	// sections holds the lines of all sections, by section name.
	sections map[string][]line
	// inserted holds the names of the sections that the script uses. The value is true while a section is being expanded.
	inserted map[string]bool
	script   strings.Builder
	// origin is the origin of the last line in script.
	origin string
	errs   []error
}

// assemble returns the batch script that consists of the named files. prefix starts the names of all keys that the
// script uses besides the lock keys.
func assemble(files fs.FS, names []string, prefix string) (string, error) {
	a := assembler{
		prefix: prefix, constants: map[string]string{}, sections: map[string][]line{}, inserted: map[string]bool{},
	}
	for _, name := range names {
		source, err := fs.ReadFile(files, name)
		if err != nil {
			return "", err
		}
		a.parse(name, string(source))
	}
	a.script.WriteString(batchTitle)
	a.insert(frameSection)
	for name := range a.sections {
		if _, used := a.inserted[name]; !used {
			a.errs = append(a.errs, fmt.Errorf("the code in %q is never inserted into the script", name))
		}
	}
	return a.script.String(), errors.Join(a.errs...)
}

// parse collects the constants and sections of a file. Code before the first section is stored under the file's name.
func (a *assembler) parse(file, source string) {
	section, origin := file, file
	for code := range strings.Lines(source) {
		code = strings.TrimSpace(code)
		if name, is := strings.CutPrefix(code, "--@section "); is {
			section, origin = name, file+": "+name
		} else if m := luaConstant.FindStringSubmatch(code); m != nil {
			if m[4] != "" {
				m[5] = a.prefix + m[5]
			}
			a.define(m[1], m[2], m[3], m[5])
		} else if code != "" && (!strings.HasPrefix(code, "--") || strings.HasPrefix(code, "--@")) {
			a.sections[section] = append(a.sections[section], line{code, origin})
		}
	}
}

// define records a constant whose value is an integer, the byte of a character, or text.
func (a *assembler) define(name, integer, character, text string) {
	if _, defined := a.constants[name]; defined {
		a.errs = append(a.errs, fmt.Errorf("constant %s is defined twice", name))
	}
	switch {
	case integer != "":
		a.constants[name] = "(" + integer + ")" // without parentheses, a minus sign before -1 would start a comment
	case character != "":
		a.constants[name] = strconv.Itoa(int(character[0]))
	default:
		a.constants[name] = luaString(text)
	}
}

// insert appends the sections of this name to the script.
func (a *assembler) insert(section string) {
	lines, exists := a.sections[section]
	if !exists || a.inserted[section] {
		a.errs = append(a.errs, fmt.Errorf("section %q does not exist or inserts itself", section))
		return
	}
	a.inserted[section] = true
	for _, l := range lines {
		if name, is := strings.CutPrefix(l.code, "--@insert "); is {
			a.insert(name)
			continue
		}
		if l.origin != a.origin {
			a.origin = l.origin
			a.script.WriteString("-- " + l.origin + "\n")
		}
		a.script.WriteString(strings.TrimSpace(luaToken.ReplaceAllStringFunc(l.code, a.substitute)) + "\n")
	}
	a.inserted[section] = false
}

// substitute returns the replacement for a match of luaToken.
func (a *assembler) substitute(token string) string {
	switch {
	case token[0] == '\'' || token == "KEYS" || token == "ARGV":
		return token
	case strings.HasPrefix(token, "--@"):
		a.errs = append(a.errs, fmt.Errorf("%q is neither --@section NAME nor --@insert NAME on a line of its own", token))
	case token[0] != '-' && a.constants[token] == "":
		a.errs = append(a.errs, fmt.Errorf("constant %s is not defined", token))
	}
	return a.constants[token] // empty for a comment
}

// luaString returns a Lua string literal for s, which may contain any bytes.
func luaString(s string) string {
	literal := []byte{'\''}
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			literal = fmt.Appendf(literal, `\%03d`, c)
		} else {
			literal = append(literal, c)
		}
	}
	return string(append(literal, '\''))
}
