package trace

import (
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// Printable returns the text with line breaks, terminal escape sequences, other unprintable characters and invalid UTF-8
// replaced by Go escapes, such as \n. Text from a log or a command then cannot forge a line of a report.
func Printable(text string) string { return safetext.Printable(text) }

// brief shortens a value that a message quotes.
func brief(text string) string {
	most := 120
	if len(text) <= most {
		return text
	}
	for most > 0 && !utf8.RuneStart(text[most]) {
		most--
	}
	return text[:most] + "..."
}
