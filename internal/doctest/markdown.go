package doctest

import (
	"regexp"
	"slices"
	"strings"
)

// Blocks returns the contents of the fenced code blocks of a page whose info string is info, such as "go" or "text output".
func Blocks(page, info string) []string {
	var blocks []string
	for _, block := range regexp.MustCompile("(?s)```"+regexp.QuoteMeta(info)+"\n(.*?)```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, block[1])
	}
	return blocks
}

// TableHead returns the first two lines of a Markdown table.
func TableHead(titles ...string) string {
	return TableRow(titles...) + TableRow(slices.Repeat([]string{"---"}, len(titles))...)
}

// TableRow returns one line of a Markdown table. The cells are Markdown already.
func TableRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// Code marks text up as inline code. Empty text stays empty.
func Code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}
