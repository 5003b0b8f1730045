package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// A Table is rows of cells. Rows may have different lengths.
type Table [][]string

// String returns the table with aligned columns.
func (t Table) String() string {
	var widths []int
	for _, row := range t {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	var b strings.Builder
	for _, row := range t {
		var l strings.Builder
		for i, cell := range row {
			l.WriteString(Pad(cell, widths[i]+2))
		}
		b.WriteString(strings.TrimRight(l.String(), " ") + "\n")
	}
	return b.String()
}

// WithoutEmptyColumns returns the table without the columns that are empty except for their heading.
func (t Table) WithoutEmptyColumns() Table {
	kept := make(Table, len(t))
	for column := range t[0] {
		if slices.ContainsFunc(t[1:], func(row []string) bool { return column < len(row) && row[column] != "" }) {
			for at, row := range t {
				if column < len(row) {
					kept[at] = append(kept[at], row[column])
				}
			}
		}
	}
	return kept
}

// Printable returns s unchanged if it is safe to print. It quotes s if s is invalid UTF-8 or could control a terminal. It
// also quotes a string that begins with a quotation mark, which could otherwise be mistaken for the quoted form of another.
func Printable(s string) string {
	if safetext.Printable(s) == s && !strings.HasPrefix(s, `"`) {
		return s
	}
	return strconv.Quote(s)
}

// HolderCell formats a lock holder's label for a table. A value longer than any label, which another application must have
// written, is truncated.
func HolderCell(holder string) string {
	if len(holder) > redlock.MaxHolderBytes {
		holder = strings.ToValidUTF8(holder[:redlock.MaxHolderBytes], "") + "..."
	}
	return Printable(holder)
}

// HolderName returns the holder's label, or "another client" if there is none.
func HolderName(holder string) string {
	if holder == "" {
		return "another client"
	}
	return HolderCell(holder)
}

// NodeReason returns the text of a node's error without the node's name, which is printed beside it.
func NodeReason(err error) string {
	if node, ok := errors.AsType[*redlock.NodeError](err); ok {
		err = node.Err
	}
	return Explain(err)
}

// Plural returns n followed by the noun what, with an "s" unless n is 1.
func Plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// Seconds formats a duration in seconds, with one decimal.
func Seconds(d time.Duration) string { return fmt.Sprintf("%.1fs", d.Seconds()) }
