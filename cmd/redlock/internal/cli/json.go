package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// writeJSON writes one indented document.
func writeJSON(out io.Writer, document any) error {
	var line, indented bytes.Buffer
	if err := WriteJSONLine(&line, document); err != nil {
		return err
	}
	_ = json.Indent(&indented, line.Bytes(), "", "  ") // line is valid JSON
	_, err := indented.WriteTo(out)
	return err
}

// WriteJSONLine writes one document on one line. For strings that are not valid UTF-8, see [safetext.KeepBytes].
func WriteJSONLine(out io.Writer, document any) error {
	var line bytes.Buffer
	enc := json.NewEncoder(&line)
	enc.SetEscapeHTML(false) // the output is not embedded in HTML
	if err := enc.Encode(document); err != nil {
		return err
	}
	_, err := out.Write(safetext.EscapeJSON(safetext.KeepBytes(line.Bytes(), document)))
	return err
}

// Millis is a duration that is encoded in JSON as milliseconds, with up to three decimals.
type Millis time.Duration

// MarshalJSON encodes m as a number of milliseconds.
func (m Millis) MarshalJSON() ([]byte, error) {
	return json.Marshal(float64(time.Duration(m).Round(time.Microsecond).Microseconds()) / 1000)
}

// A JSONFlag is the flag --json.
type JSONFlag struct {
	JSON bool `name:"json" help:"Print JSON instead of text."`
}

// Print writes document as indented JSON with --json, and otherwise as text.
func (f JSONFlag) Print(out io.Writer, document fmt.Stringer) error {
	if f.JSON {
		return writeJSON(out, document)
	}
	_, err := io.WriteString(out, document.String())
	return err
}

// PrintDone prints the result of a command that has already made its change. A failed write is only a warning, because a
// script would conclude from an error exit code that the change was not made.
func (f JSONFlag) PrintDone(env *Env, document fmt.Stringer) {
	if err := f.Print(env.Stdout, document); err != nil {
		f.Warn(env.Stderr, "the change was made, but the output cannot be written: "+Explain(err))
	}
}

// Warn writes a warning to out, as JSON with --json. A warning does not affect the exit code.
func (f JSONFlag) Warn(out io.Writer, text string) {
	if f.JSON {
		_ = WriteJSONLine(out, map[string]string{"warning": text}) // a failure to write a warning cannot be reported
		return
	}
	_, _ = fmt.Fprintf(out, "redlock: %s\n", text)
}

// Short formats a duration with about three significant digits.
func (m Millis) Short() string {
	d := time.Duration(m)
	switch {
	case d < 10*time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	case d < time.Second:
		return d.Round(100 * time.Microsecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}

// UnmarshalJSON decodes a number of milliseconds, so that tests can read the output of the commands.
func (m *Millis) UnmarshalJSON(data []byte) error {
	var number float64
	err := json.Unmarshal(data, &number)
	*m = Millis(number * float64(time.Millisecond))
	return err
}
