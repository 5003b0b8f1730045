// Package safetext keeps untrusted text from exhausting memory, flooding a log, or controlling a terminal, and
// keeps its exact bytes in JSON.
//
// It is exported because the command and the chaos tools share it with the library. It is not part of the stable API.
package safetext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"
)

// MaxFile is the maximum size of a configuration file, in bytes. A users file of this size has over 100,000 users.
const MaxFile = 16 << 20

// ErrTooLarge means that a file is larger than [MaxFile].
var ErrTooLarge = errors.New("the file is larger than 16 MiB: check that it is the right file")

// ReadAll is like [io.ReadAll], but fails with [ErrTooLarge] instead of reading more than [MaxFile] bytes.
func ReadAll(r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxFile+1))
	if len(text) > MaxFile {
		return nil, ErrTooLarge
	}
	return text, err
}

// ReadFile is like [os.ReadFile], with the limit of [ReadAll].
func ReadFile(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // closing a read-only file loses no data
	text, err := ReadAll(file)
	if errors.Is(err, ErrTooLarge) {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return text, err
}

// summarySize is the length to which [Summary] shortens each error, and after which it only counts further errors.
const summarySize = 1500

// Summary returns the text of err in one line of bounded length. If err joins many errors, the first ones are listed and the
// others are counted.
func Summary(err error) string {
	var shown []string
	size, more := 0, 0
	for line := range strings.SplitSeq(err.Error(), "\n") {
		if size >= summarySize {
			more++
			continue
		}
		shown, size = append(shown, Shorten(line, summarySize)), size+len(line)+len("; ")
	}
	if more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(shown, "; ")
}

// Shorten cuts the middle out of a text of more than size bytes. The start and the end remain, because a message quotes a value
// between what failed and what to do.
func Shorten(text string, size int) string {
	if len(text) <= size {
		return text
	}
	return strings.ToValidUTF8(text[:size/2], "") + "..." + strings.ToValidUTF8(text[len(text)-size/2:], "")
}

// EscapeJSON replaces the unprintable characters that encoding/json and log/slog leave in strings, such as U+009B and U+202E,
// with \u escapes. The result decodes to the same value.
func EscapeJSON(text []byte) []byte {
	unprintable := func(r rune) bool { return r > '~' && !unicode.IsPrint(r) }
	if !bytes.ContainsFunc(text, unprintable) {
		return text
	}
	var escaped []byte
	for _, r := range string(text) {
		if !unprintable(r) {
			escaped = append(escaped, string(r)...)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped
}

// JSONWriter returns a writer that applies [EscapeJSON] to each write. A write must not end within a character.
func JSONWriter(out io.Writer) io.Writer { return jsonWriter{out} }

type jsonWriter struct{ out io.Writer }

func (w jsonWriter) Write(text []byte) (int, error) {
	if _, err := w.out.Write(EscapeJSON(text)); err != nil {
		return 0, err
	}
	return len(text), nil
}
