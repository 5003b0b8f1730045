// Package doctest has what the tests of the manual share: reading the code blocks of a page, running its shell blocks, writing
// Markdown tables, and comparing generated text with the file that stores it.
//
// With REDLOCK_UPDATE=1 in the environment, tests rewrite their generated pages and golden files instead of failing.
package doctest

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// Updating reports whether tests should rewrite the files that they generate.
func Updating() bool { return os.Getenv("REDLOCK_UPDATE") == "1" }

// Read returns the text of a file, and fails the test if it cannot be read.
func Read(t testing.TB, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Golden fails the test unless the file contains exactly the generated text. If [Updating], it writes the file instead.
func Golden(t testing.TB, file, generated string) {
	t.Helper()
	GoldenFunc(t, file, generated, func(text string) string { return text })
}

// GoldenFunc is like [Golden], but passes both texts through normalize before it compares them. normalize removes what differs
// from run to run, and must keep the lines.
func GoldenFunc(t testing.TB, file, generated string, normalize func(string) string) {
	t.Helper()
	if Updating() {
		write(t, file, generated)
		return
	}
	const end = "(end of file)"
	stored := append(strings.Split(normalize(Read(t, file)), "\n"), end)
	fresh := append(strings.Split(normalize(generated), "\n"), end)
	for i := range min(len(stored), len(fresh)) {
		if stored[i] != fresh[i] {
			t.Errorf("%s:%d differs from the generated text\n   stored: %q\ngenerated: %q\n"+
				"If the change is intended, run this test with REDLOCK_UPDATE=1.", file, i+1, stored[i], fresh[i])
			return
		}
	}
}

// Released returns the lines of a file that records the interface of released versions. If [Updating], it first appends the
// current lines that the file lacks. It never removes a line, so that an update cannot hide an incompatible change.
func Released(t testing.TB, file string, current []string) []string {
	t.Helper()
	lines := strings.Split(strings.TrimSuffix(Read(t, file), "\n"), "\n")
	if Updating() {
		for _, line := range current {
			if !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
		write(t, file, strings.Join(lines, "\n")+"\n")
	}
	return lines
}

func write(t testing.TB, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
