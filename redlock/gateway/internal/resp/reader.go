package resp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// Limits bound one command.
type Limits struct {
	// Args is the maximum number of arguments, including the command's name.
	Args int
	// Arg is the maximum size of one argument, and Command is the maximum size of all arguments together, in bytes.
	Arg, Command int
	// Reserve requests memory for a command that is larger than 64 KiB, before the bytes are read. The first call covers
	// all arguments announced so far, and each later call covers one further argument. If Reserve returns false, the
	// command is skipped. A nil Reserve allows every command.
	Reserve func(bytes int) bool
}

// ErrSkipped means that a command was skipped because [Limits.Reserve] returned false. The Reader can continue with the
// next command.
var ErrSkipped = errors.New("the command was skipped")

// A ProtocolError means that the input is not a valid command. The connection has to be closed, because the start of the
// next command is unknown. It is always returned as a pointer.
type ProtocolError struct {
	What string
	// TooLarge is true if the command exceeds a size in the reader's [Limits].
	TooLarge bool
}

// Error returns the message. For errors that Redis also reports, the wording is the same as in Redis.
func (e *ProtocolError) Error() string { return "Protocol error: " + e.What }

// ErrProxy means that the input starts with a PROXY protocol header, which a load balancer sends to identify its client. If
// the header were treated as a command, its error reply would shift all later replies by one.
var ErrProxy error = &ProtocolError{What: "the load balancer sends a PROXY header: turn that off (in HAProxy, remove send-proxy)"}

func malformed(format string, args ...any) error {
	return &ProtocolError{What: fmt.Sprintf(format, args...)}
}

func tooLarge(format string, args ...any) error {
	return &ProtocolError{What: fmt.Sprintf(format, args...), TooLarge: true}
}

const (
	// maxLine is the maximum length of an inline command or a length line.
	maxLine = 64 << 10
	// minRead and maxRead bound the buffer space for one read. The space grows for clients that send a lot at once.
	minRead, maxRead = 1 << 10, 64 << 10
	// keepBuffer is the capacity of the largest buffer that is kept between commands. It is small because there may be many
	// idle connections.
	keepBuffer = 4 << 10
)

// A Reader parses commands from a connection. It must not be used from several goroutines at once.
type Reader struct {
	limits Limits
	buf    []byte
	// start is the offset in buf of the first byte that has not been parsed.
	start int
	// room is how much free buffer space the next read should have.
	room int

	// want is the number of arguments that the current command still lacks, or 0 between commands.
	want int
	// size is the announced size of the next argument, or -1 if its length line has not been parsed.
	size int
	// sum is the total announced size of the current command's arguments so far.
	sum int
	// held is the part of sum that has been passed to Limits.Reserve.
	held int
	// args holds the complete arguments of the current command.
	args [][]byte
	// skipped is true while the current command is being discarded, because Limits.Reserve returned false.
	skipped bool
	// skip is how many bytes of the current argument, including its CRLF, remain to be discarded.
	skip int
}

// NewReader returns a Reader.
func NewReader(limits Limits) *Reader { return &Reader{limits: limits, room: minRead, size: -1} }

// Next returns the next complete command, or nil if more data is needed. The caller may keep the arguments. Like Redis,
// it skips empty commands.
func (r *Reader) Next() ([][]byte, error) {
	for {
		args, err := r.next()
		if err != nil || args == nil || len(args) > 0 {
			return args, err
		}
	}
}

// Partial reports whether an incomplete command has arrived.
func (r *Reader) Partial() bool { return r.want > 0 || r.start < len(r.buf) }

// Buffered returns an upper bound for the number of bytes that the Reader holds.
func (r *Reader) Buffered() int { return r.sum + len(r.buf) - r.start }

// Fill reads once from src into the buffer that Next parses. It returns the error of src if no bytes were read.
func (r *Reader) Fill(src io.Reader) error {
	r.compact()
	if free := cap(r.buf) - len(r.buf); r.size > maxRead && free < min(r.room, r.size+2-len(r.buf)) {
		// The buffer itself will become the large argument, without a copy, so it grows to exactly the argument's size. The
		// buffer grows in steps as data arrives, so that an announced length alone cannot allocate much memory.
		r.buf = append(make([]byte, 0, min(r.size+2, max(16*len(r.buf), maxRead))), r.buf...)
	} else if r.size <= maxRead && free < r.room {
		r.buf = append(make([]byte, 0, max(2*cap(r.buf), len(r.buf)+r.room)), r.buf...)
	}
	free := cap(r.buf) - len(r.buf)
	n, err := src.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf = r.buf[:len(r.buf)+n]
	if n > 0 {
		if r.room = minRead; n == free { // the buffer was too small, so there may be more data
			r.room = min(2*free, maxRead)
		}
		return nil // if err is not nil, the next read returns it again
	}
	if err == nil {
		return io.ErrNoProgress
	}
	return err
}

// Drained reports whether the last successful Fill read everything that had arrived.
func (r *Reader) Drained() bool { return r.room == minRead }

// compact removes parsed data from the buffer, and drops a buffer that has become large.
func (r *Reader) compact() {
	switch {
	case r.start == 0:
	case r.start < len(r.buf):
		r.buf = r.buf[:copy(r.buf, r.buf[r.start:])]
	case cap(r.buf) > keepBuffer:
		r.buf = nil
	default:
		r.buf = r.buf[:0]
	}
	r.start = 0
}

func (r *Reader) next() ([][]byte, error) {
	if r.want == 0 {
		line, found, err := r.line()
		if err != nil || !found {
			return nil, err
		}
		if bytes.HasPrefix(line, []byte("PROXY ")) || string(line) == "\x00" { // a PROXY v1 header, or the third line of a v2 header
			return nil, ErrProxy
		}
		if len(line) == 0 || line[0] != '*' {
			return inline(line, r.limits)
		}
		if err := r.begin(line[1:]); err != nil || r.want == 0 {
			return [][]byte{}, err
		}
	}
	for r.want > 0 {
		if more, err := r.bulk(); err != nil || !more {
			return nil, err
		}
	}
	args, skipped := r.args, r.skipped
	r.args, r.sum, r.held, r.skipped = nil, 0, 0, false
	if skipped {
		return nil, ErrSkipped
	}
	return args, nil
}

// begin starts a command with the given number of arguments.
func (r *Reader) begin(digits []byte) error {
	n, ok := length(digits)
	if !ok || n > r.limits.Args {
		return malformed("invalid multibulk length")
	}
	r.want, r.size = max(n, 0), -1
	r.args = make([][]byte, 0, min(r.want, 16))
	return nil
}

// bulk parses one argument, and reports whether it was complete.
func (r *Reader) bulk() (bool, error) {
	if r.size < 0 && r.skip == 0 {
		line, found, err := r.line()
		if err != nil || !found {
			return false, err
		}
		if err := r.beginBulk(line); err != nil {
			return false, err
		}
	}
	if r.skipped {
		some := min(len(r.buf)-r.start, r.skip)
		r.start += some
		r.skip -= some
		if r.skip == 0 {
			r.want--
		}
		return r.skip == 0, nil
	}
	if len(r.buf)-r.start < r.size+2 {
		return false, nil
	}
	body := r.buf[r.start : r.start+r.size]
	if end := r.buf[r.start+r.size:]; end[0] != '\r' || end[1] != '\n' {
		return false, malformed("expected CRLF after an argument")
	}
	if r.start == 0 && len(r.buf) == r.size+2 && r.size > maxRead {
		r.args, r.buf = append(r.args, body[:len(body):len(body)]), nil
	} else {
		r.args = append(r.args, bytes.Clone(body))
		r.start += r.size + 2
	}
	r.size = -1
	r.want--
	return true, nil
}

func (r *Reader) beginBulk(line []byte) error {
	if len(line) == 0 || line[0] != '$' {
		first := byte(' ')
		if len(line) > 0 {
			first = line[0]
		}
		return malformed("expected '$', got %q", rune(first))
	}
	n, ok := length(line[1:])
	switch {
	case !ok || n < 0:
		return malformed("invalid bulk length")
	case n > r.limits.Arg:
		return tooLarge("invalid bulk length: an argument of %d bytes is over %d", n, r.limits.Arg)
	case n > r.limits.Command-r.sum:
		return tooLarge("invalid bulk length: the command is over %d bytes", r.limits.Command)
	}
	r.size = n
	r.sum += n
	if r.sum > maxRead && !r.skipped && r.limits.Reserve != nil {
		r.skipped = !r.limits.Reserve(r.sum - r.held)
		r.held = r.sum
	}
	if r.skipped {
		r.args, r.size, r.skip = nil, -1, n+2
	}
	return nil
}

// line returns the next line without its line break. found is false if the line is not complete yet.
func (r *Reader) line() (line []byte, found bool, err error) {
	rest, most := r.buf[r.start:], min(maxLine, r.limits.Command)
	i := bytes.IndexByte(rest, '\n')
	if i > most || i < 0 && len(rest) > most {
		return nil, false, malformed("too big inline request")
	}
	if i < 0 {
		return nil, false, nil
	}
	r.start += i + 1
	return bytes.TrimSuffix(rest[:i], []byte("\r")), true, nil
}

// length parses a length: digits with an optional minus.
func length(digits []byte) (int, bool) {
	n, err := strconv.ParseInt(string(digits), 10, 32)
	return int(n), err == nil && len(digits) > 0 && digits[0] != '+'
}

// errQuotes is Redis's error for an inline command with unbalanced quotes.
var errQuotes = errors.New("unbalanced quotes in request")

// inline splits an inline command, such as a person types into telnet, into words.
func inline(line []byte, limits Limits) ([][]byte, error) {
	args := [][]byte{}
	for rest := bytes.TrimLeft(line, blank); len(rest) > 0; rest = bytes.TrimLeft(rest, blank) {
		word, after, err := word(rest)
		if err != nil {
			return nil, malformed("%v", err)
		}
		if len(word) > limits.Arg || len(args) == limits.Args {
			return nil, malformed("too big inline request")
		}
		args, rest = append(args, word), after
	}
	return args, nil
}

// blank lists the bytes that separate the words of an inline command.
const blank = " \t\r\x00"

// word returns the first word of a line and the rest.
func word(line []byte) (first, rest []byte, err error) {
	if line[0] == '"' || line[0] == '\'' {
		return quoted(line[1:], line[0])
	}
	end := bytes.IndexAny(line, blank)
	if end < 0 {
		end = len(line)
	}
	return bytes.Clone(line[:end]), line[end:], nil
}

// quoted parses a quoted word, and returns the word and the rest of the line. line starts after the opening quote.
func quoted(line []byte, quote byte) (first, rest []byte, err error) {
	first = []byte{}
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == quote:
			if rest = line[i+1:]; len(rest) > 0 && !bytes.Contains([]byte(blank), rest[:1]) {
				return nil, nil, errQuotes
			}
			return first, rest, nil
		case c == '\\' && i+1 < len(line) && quote == '"':
			b, used := escaped(line[i+1:])
			first = append(first, b)
			i += used
		case c == '\\' && i+1 < len(line) && line[i+1] == '\'':
			first = append(first, '\'')
			i++
		default:
			first = append(first, c)
		}
	}
	return nil, nil, errQuotes
}

// escaped decodes an escape sequence in double quotes. text starts after the backslash. It returns the decoded byte and the
// number of bytes of text that it used.
func escaped(text []byte) (b byte, used int) {
	if text[0] == 'x' && len(text) >= 3 {
		if n, err := strconv.ParseUint(string(text[1:3]), 16, 8); err == nil {
			return byte(n), 3
		}
	}
	switch text[0] {
	case 'n':
		return '\n', 1
	case 'r':
		return '\r', 1
	case 't':
		return '\t', 1
	case 'b':
		return '\b', 1
	case 'a':
		return '\a', 1
	}
	return text[0], 1
}

// SetLimits changes the limits for data that is parsed from now on.
func (r *Reader) SetLimits(limits Limits) { r.limits = limits }
