package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A command holds the help text of a subcommand. docs/reference/redlock-chaos.md is generated from the same text, so
// backquotes in it mark code. The terminal does not show them.
type command struct {
	name, arguments string
	summary         string // one sentence
	example         string // the arguments after the name
	sections        []section
}

// A section is a part of the help text that follows the flags.
type section struct {
	title      string
	paragraphs []string
	columns    [2]string // the table's headings, for the reference page
	rows       [][2]string
}

// exitCodes returns the section that explains the exit codes. An empty meaning marks a code that the command never returns.
func exitCodes(ok, broken, usage, failed string) section {
	s := section{title: "Exit codes", columns: [2]string{"code", "meaning"}}
	for code, meaning := range []string{0: ok, exitBroken: broken, exitUsage: usage, exitFailed: failed} {
		if meaning != "" {
			s.rows = append(s.rows, [2]string{fmt.Sprint(code), meaning})
		}
	}
	return s
}

func (c command) usage() string {
	return strings.TrimSpace(fmt.Sprintf("redlock-chaos %s [flags] %s", c.name, c.arguments))
}

// newFlags returns an empty flag set that prints nothing by itself.
func (c command) newFlags() *flag.FlagSet {
	flags := flag.NewFlagSet(c.name, flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	return flags
}

// parse parses the arguments. If stop is true, the command must exit with code.
func (c command) parse(flags *flag.FlagSet, args []string, stderr io.Writer) (code int, stop bool) {
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		_, _ = io.WriteString(stderr, c.help(flags))
		return 0, true
	case err != nil:
		return c.usageError(stderr, err), true
	}
	for _, arg := range flags.Args() {
		if strings.HasPrefix(arg, "--") {
			return c.usageError(stderr, fmt.Errorf("%s follows the argument %q, but flags come first", arg, flags.Arg(0))), true
		}
	}
	return 0, false
}

// usageError prints an error in the command line, and returns the exit code.
func (c command) usageError(stderr io.Writer, err error) int {
	printLine(stderr, "redlock-chaos %s: %v", c.name, err)
	printLine(stderr, "See 'redlock-chaos %s --help'.", c.name)
	return exitUsage
}

// listVar defines a flag that may be repeated.
func listVar(flags *flag.FlagSet, list *[]string, name, usage string) {
	flags.Func(name, usage+"; may be repeated", func(text string) error {
		*list = append(*list, text)
		return nil
	})
}

// describe returns a flag with its argument, its meaning and its default, which may be empty. If the default is not the
// flag's initial value, the usage text ends with it, as in "(default: none)".
func describe(f *flag.Flag) (syntax, meaning, byDefault string) {
	argument, usage := flag.UnquoteUsage(f)
	meaning, byDefault, stated := strings.Cut(usage, " (default: ")
	if stated {
		byDefault = strings.TrimSuffix(byDefault, ")")
	} else if !slices.Contains([]string{"", "false"}, f.DefValue) {
		byDefault = "`" + f.DefValue + "`"
	}
	return strings.TrimSpace("--" + f.Name + " " + strings.ToUpper(argument)), meaning, byDefault
}

// help returns the text that --help prints.
func (c command) help(flags *flag.FlagSet) string {
	list := section{title: "Flags"}
	flags.VisitAll(func(f *flag.Flag) {
		syntax, meaning, byDefault := describe(f)
		if byDefault != "" {
			meaning += " (default: " + byDefault + ")"
		}
		list.rows = append(list.rows, [2]string{syntax, meaning})
	})
	text := fmt.Sprintf("Usage: %s\n\n%s\nExample:\n  redlock-chaos %s %s\n", c.usage(), wrap("", c.summary), c.name, c.example)
	return text + terminalText(append([]section{list}, c.sections...)...)
}

// overview returns the help text of the whole program.
func overview() string {
	list := section{title: "Commands"}
	var examples strings.Builder
	for _, c := range subcommands {
		list.rows = append(list.rows, [2]string{c.name, c.summary})
		fmt.Fprintf(&examples, "  redlock-chaos %s %s\n", c.name, c.example)
	}
	return "Usage: redlock-chaos COMMAND [flags] [arguments]\n\n" +
		"Test a Redis lock, in any language, under faults.\n\nExamples:\n" + examples.String() + terminalText(list) +
		"\nThe default command is run. 'redlock-chaos COMMAND --help' lists the flags of a command.\n"
}

// terminalText formats sections for a terminal, with an empty line before each.
func terminalText(sections ...section) string {
	var text strings.Builder
	for _, s := range sections {
		var blocks []string
		for _, paragraph := range s.paragraphs {
			blocks = append(blocks, wrap("  ", paragraph))
		}
		if len(s.rows) > 0 {
			blocks = append(blocks, columns(s.rows))
		}
		fmt.Fprintf(&text, "\n%s:\n%s", s.title, strings.Join(blocks, "\n"))
	}
	return text.String()
}

// columns formats rows as two aligned columns.
func columns(rows [][2]string) string {
	width := 0
	for _, row := range rows {
		width = max(width, len(row[0]))
	}
	var text strings.Builder
	for _, row := range rows {
		text.WriteString(wrap(fmt.Sprintf("  %-*s  ", width, row[0]), row[1]))
	}
	return text.String()
}

// helpWidth is the column at which help texts are wrapped.
const helpWidth = 100

// wrap breaks text into lines, without its backquotes. The first line starts with prefix, and the others are indented as far.
func wrap(prefix, text string) string {
	var lines strings.Builder
	line, gap := prefix, ""
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, "`", "")) {
		if gap != "" && len(line)+len(gap)+len(word) > helpWidth {
			lines.WriteString(line + "\n")
			line, gap = strings.Repeat(" ", len(prefix)), ""
		}
		line, gap = line+gap+word, " "
	}
	return lines.String() + line + "\n"
}
