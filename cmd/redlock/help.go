package main

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
)

const (
	// helpWidth is the longest line of the help, except for examples. A narrower terminal gets shorter lines.
	helpWidth = 100
	// minTextWidth keeps descriptions readable on a very narrow terminal.
	minTextWidth = 30
)

// helpOf returns the documentation of a command.
func helpOf(command *kong.Node) cli.Help {
	if described, ok := reflect.TypeAssert[interface{ Describe() cli.Help }](command.Target.Addr()); ok {
		return described.Describe()
	}
	return cli.Help{}
}

// printHelp is the [kong.HelpPrinter]. It prints what a reader looks for most often first: usage, examples and flags.
func printHelp(_ kong.HelpOptions, parsed *kong.Context) error {
	command := cmp.Or(parsed.Selected(), parsed.Model.Node)
	help, page := helpOf(command), &helpPage{width: helpWidth}
	if _, size := cli.Terminal(parsed.Stdout); size != nil {
		columns, _ := size()
		page.width = min(columns-1, helpWidth)
	}
	fmt.Fprintf(&page.Builder, "Usage: %s\n", usageOf(command))
	page.paragraphs(command.Help)
	page.WriteString("\nExamples:\n\n    " + strings.Join(help.Examples, "\n    ") + "\n")
	page.sections(slices.Concat(commandEntries(command), argumentEntries(command), flagEntries(command)))
	page.paragraphs(help.About)
	var exits []helpEntry
	for _, e := range help.Exits {
		exits = append(exits, helpEntry{"Exit Codes", e.Code, e.Meaning})
	}
	page.sections(exits)
	if len(command.Children) > 0 {
		page.paragraphs(fmt.Sprintf("Run \"%s COMMAND --help\" for the flags of a command.", command.FullPath()))
	}
	page.paragraphs("Full reference: docs/reference/commands.md in the quorumlock repository.")
	_, err := io.WriteString(parsed.Stdout, page.String())
	return err
}

// usageOf returns the synopsis of a command, such as "redlock status [flags] NAME".
func usageOf(command *kong.Node) string {
	words := []string{command.FullPath()}
	if len(command.Children) > 0 {
		return words[0] + " COMMAND [flags]"
	}
	flags := connect.FlagsOf(command)
	for _, flag := range flags {
		if flag.Required {
			words = append(words, flagName(flag))
		}
	}
	if len(flags) > 0 {
		words = append(words, "[flags]")
	}
	for _, argument := range command.Positional {
		switch name := argumentName(argument); {
		case argument.Name == "command":
			words = append(words, "-- COMMAND [ARG...]")
		case argument.Required:
			words = append(words, name)
		default:
			words = append(words, "["+name+"]")
		}
	}
	return strings.Join(words, " ")
}

func argumentName(argument *kong.Positional) string {
	if argument.IsSlice() {
		return strings.ToUpper(argument.Name) + "..."
	}
	return strings.ToUpper(argument.Name)
}

// flagName returns a flag with a placeholder for its value, such as "--ttl DURATION".
func flagName(flag *kong.Flag) string {
	value := "TEXT"
	switch of := flag.Target.Type(); {
	case flag.IsBool():
		return "--" + flag.Name
	case flag.PlaceHolder != "":
		value = flag.PlaceHolder
	case of == reflect.TypeFor[time.Duration]():
		value = "DURATION"
	case of == reflect.TypeFor[slog.Level]():
		value = "LEVEL"
	case flag.Target.CanInt():
		value = "N"
	}
	return "--" + flag.Name + " " + value
}

// A helpEntry is a line in one of the lists of the help, such as a flag with its description.
type helpEntry struct{ section, name, text string }

func commandEntries(command *kong.Node) (entries []helpEntry) {
	for _, child := range command.Children {
		entries = append(entries, helpEntry{titleOf(child.Group, "Commands"), child.Name, child.Help})
	}
	return entries
}

func argumentEntries(command *kong.Node) (entries []helpEntry) {
	for _, argument := range command.Positional {
		entries = append(entries, helpEntry{"Arguments", argumentName(argument), argument.Help})
	}
	return entries
}

// flagEntries lists the flags of a command, with the flags that have a group after the others.
func flagEntries(command *kong.Node) []helpEntry {
	var own, grouped []helpEntry
	for _, flag := range connect.FlagsOf(command) {
		var notes []string
		if flag.Default != "" {
			notes = append(notes, "default: "+flag.Default)
		}
		for _, variable := range flag.Envs {
			notes = append(notes, "$"+variable)
		}
		entry := helpEntry{titleOf(flag.Group, "Flags"), flagName(flag), flag.Help}
		if len(notes) > 0 {
			entry.text += " (" + strings.Join(notes, "; ") + ")"
		}
		if entry.section == "Flags" {
			own = append(own, entry)
		} else {
			grouped = append(grouped, entry)
		}
	}
	return append(own, grouped...)
}

// titleOf returns the title of a group of commands or flags, such as "Connection Flags". kind is the title without a group.
func titleOf(group *kong.Group, kind string) string {
	if group == nil {
		return kind
	}
	return group.Key + " " + kind
}

// A helpPage builds the text of the help.
type helpPage struct {
	strings.Builder
	width int
}

// paragraphs adds text, with a blank line before each paragraph.
func (p *helpPage) paragraphs(text string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		if paragraph != "" {
			p.WriteString("\n" + strings.Join(wrap(paragraph, p.width), "\n") + "\n")
		}
	}
}

// sections adds the entries as two columns, under the title of each section.
func (p *helpPage) sections(entries []helpEntry) {
	indent := 0
	var titles []string
	for _, e := range entries {
		indent = max(indent, len(e.name)+len("    "))
		if !slices.Contains(titles, e.section) {
			titles = append(titles, e.section)
		}
	}
	for _, title := range titles {
		p.WriteString("\n" + title + ":\n")
		for _, e := range entries {
			if e.section == title {
				lines := wrap(e.text, max(p.width-indent, minTextWidth))
				p.WriteString(cli.Pad("  "+e.name, indent) + strings.Join(lines, "\n"+cli.Pad("", indent)) + "\n")
			}
		}
	}
}

// wrap breaks text between words into lines of at most width bytes. A longer word gets a line of its own.
func wrap(text string, width int) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
