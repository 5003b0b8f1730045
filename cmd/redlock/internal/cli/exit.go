package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// Exit codes. 75 is EX_TEMPFAIL in sysexits.h.
const (
	ExitFailed       = 1
	ExitUsage        = 2
	ExitNotAcquired  = 75
	ExitLost         = 76
	ExitNoExecutable = 126
	ExitNoCommand    = 127
	ExitSignal       = 128 // plus the signal's number
)

// An ExitError makes redlock exit with a given code. If it wraps no error, nothing is printed.
type ExitError struct {
	code int
	err  error
}

func (e *ExitError) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e *ExitError) Unwrap() error { return e.err }

// ExitWith returns an error that makes redlock exit with code and print err. If err is nil, nothing is printed.
func ExitWith(code int, err error) error {
	if code == 0 && err == nil {
		return nil
	}
	return &ExitError{code: code, err: err}
}

// UsageError returns the error for invalid arguments. It removes passwords from err, which may quote the arguments.
func UsageError(err error) error {
	return ExitWith(ExitUsage, fmt.Errorf("%s; see --help", redactWords(err.Error())))
}

// ErrorIf returns the formatted error if broken is true, and nil otherwise. Validate methods call it once per rule.
func ErrorIf(broken bool, format string, args ...any) error {
	if !broken {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// ExitCode returns the exit code for err.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	if own, ok := errors.AsType[*ExitError](err); ok {
		return own.code
	}
	_, config := errors.AsType[*redlock.ConfigError](err)
	switch {
	case config:
		return ExitUsage
	case errors.Is(err, redlock.ErrHeld), errors.Is(err, redlock.ErrNoQuorum):
		return ExitNotAcquired
	case errors.Is(err, redlock.ErrLost):
		return ExitLost
	}
	return ExitFailed
}

// Explain returns the text of err as one line, without passwords and without characters that could control a terminal.
func Explain(err error) string {
	if err == nil {
		return ""
	}
	text := safetext.Shorten(OneLine(Redact(WithFlagNames(err.Error()))), maxExplanation) // a URL that is cut could not be redacted
	return strings.TrimPrefix(safetext.Printable(text), "redlock: ")
}

// maxExplanation is the length to which Explain shortens an error. It leaves room for the advice for several nodes.
const maxExplanation = 4000

// WithFlagNames replaces Go names in the library's advice with the corresponding flags and commands of redlock.
func WithFlagNames(text string) string { return flagNames.Replace(text) }

var flagNames = strings.NewReplacer(
	"redlock.WithGuard(redlock.GuardOff)", "--guard off",
	"WithCheckName", "--name",
	"set Certificates in the client's TLSConfig", "set --nodes-cert and --nodes-key",
	" or Locker.Bootstrap with Forced", "",
	" or Locker.Bootstrap", "",
	" without redlock.Forced()", "",
	"a forced Bootstrap", "`redlock bootstrap --force`",
	"until Bootstrap is called", "until you run `redlock bootstrap --force`",
	"redisnode: ", "",
)

// OneLine joins the lines of text with semicolons. Errors from errors.Join have several lines.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// RequireQuorum returns err, except if err is nil and enough is false, which means that too few nodes replied. It then
// returns an error that makes redlock exit with ExitNotAcquired and print nothing.
func RequireQuorum(err error, enough bool) error {
	if err == nil && !enough {
		return ExitWith(ExitNotAcquired, nil)
	}
	return err
}

// An ErrorDocument is how an error is written to standard error with --json.
type ErrorDocument struct {
	Error string `json:"error"`
	Exit  int    `json:"exit"`
}

// PrintError writes err to out as one line of text or JSON. It writes nothing if err is nil or has an empty message.
func PrintError(out io.Writer, err error, inJSON bool) {
	text := Explain(err)
	switch {
	case text == "":
	case inJSON:
		_ = WriteJSONLine(out, ErrorDocument{Error: text, Exit: ExitCode(err)}) // a failure to write an error cannot be reported
	default:
		_, _ = fmt.Fprintf(out, "redlock: %s\n", text)
	}
}
