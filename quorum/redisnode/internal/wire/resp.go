package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/redis/go-redis/v9"
)

// A ServerError is an error reply, or the part of one that may be shown.
type ServerError string

func (e ServerError) Error() string { return string(e) }

// RedisError implements [redis.Error], which marks an error as a reply from the server.
func (e ServerError) RedisError() {}

var _ redis.Error = ServerError("")

// Command encodes a command. The result is valid until the next call.
func (e *Encoder) Command(name string, args []string) []byte {
	e.out = e.out[:0]
	e.appendCommand(name, args...)
	return e.out
}

func (e *Encoder) appendCommand(name string, args ...string) {
	e.out = head(e.out, '*', 1+len(args))
	e.bulk(name)
	for _, arg := range args {
		e.bulk(arg)
	}
}

func (e *Encoder) bulk(s string) {
	e.out = head(e.out, '$', len(s))
	e.out = append(append(e.out, s...), '\r', '\n')
}

func (e *Encoder) number(n int64) {
	var digits [20]byte
	text := strconv.AppendInt(digits[:0], n, 10)
	e.out = head(e.out, '$', len(text))
	e.out = append(append(e.out, text...), '\r', '\n')
}

// head appends the first line of a RESP value: its type and its length.
func head(b []byte, what byte, n int) []byte {
	if n < 10 { // most lengths are short, and strconv takes ten times as long
		return append(b, what, byte('0'+n), '\r', '\n')
	}
	if n < 100 {
		return append(b, what, byte('0'+n/10), byte('0'+n%10), '\r', '\n')
	}
	return append(strconv.AppendInt(append(b, what), int64(n), 10), '\r', '\n')
}

// maxHolder bounds the length of a value in a reply. Redis has the same limit.
const maxHolder = 512 << 20

var errMalformed = errors.New("malformed reply")

func malformed(what string) error { return fmt.Errorf("%w: %s", errMalformed, what) }

// Begin reads the first line of the next reply. It skips push messages.
func (d *Decoder) Begin() (what byte, text []byte, err error) {
	what, text, err = d.line()
	for err == nil && what == '>' { // a push message, which belongs to no request
		if err = d.skip(text); err == nil {
			what, text, err = d.line()
		}
	}
	return what, text, err
}

// line reads one line and strips the CRLF. what is the first byte, which is the RESP type. text is the rest of the line,
// and is valid until the next read.
func (d *Decoder) line() (what byte, text []byte, err error) {
	line, err := d.in.ReadSlice('\n')
	if err != nil {
		return 0, nil, err
	}
	if len(line) < 3 || line[len(line)-2] != '\r' {
		return 0, nil, malformed("a line without an end")
	}
	return line[0], line[1 : len(line)-2], nil
}

// content reads the body of a bulk string that contains no line break. The result is valid until the next read.
func (d *Decoder) content() ([]byte, error) {
	line, err := d.in.ReadSlice('\n')
	return bytes.TrimSuffix(line, []byte("\r\n")), err
}

func (d *Decoder) number() (int64, error) {
	what, text, err := d.line()
	if err != nil {
		return 0, err
	}
	if what != ':' {
		return 0, malformed("not a number")
	}
	return integer(text)
}

// text reads the rest of a string, given its first line.
func (d *Decoder) text(what byte, text []byte) (string, error) {
	size, err := integer(text)
	if what != '$' || err != nil || size < 0 || size > maxHolder {
		return "", malformed("not a string")
	}
	if int(size)+2 <= d.in.Size() {
		b, err := d.in.Peek(int(size) + 2)
		if err != nil {
			return "", err
		}
		short := string(b[:size])
		_, err = d.in.Discard(len(b))
		return short, err
	}
	b := make([]byte, size+2)
	if _, err := io.ReadFull(d.in, b); err != nil {
		return "", err
	}
	return string(b[:size]), nil
}

// Words reads a message to a subscriber: a list of strings and numbers, or one string. An error reply is returned as
// an error.
func (d *Decoder) Words() ([]string, error) {
	what, text, err := d.line()
	switch {
	case err != nil:
		return nil, err
	case what == '-':
		return nil, ServerError(text)
	case what != '*' && what != '>':
		word, err := d.word(what, text)
		return []string{word}, err
	}
	n, err := integer(text)
	if err != nil || n < 0 || n > maxWords {
		return nil, malformed("not a message to a subscriber")
	}
	list := make([]string, n)
	for i := range list {
		if what, text, err = d.line(); err != nil {
			return nil, err
		}
		if list[i], err = d.word(what, text); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// maxWords is an upper bound for the elements of a Pub/Sub message or a reply of guard.lua.
const maxWords = 16

// word reads a string or a number, given its first line, and returns it as a string; null is "".
func (d *Decoder) word(what byte, text []byte) (string, error) {
	switch {
	case what == '+' || what == ':' || what == '_':
		return string(text), nil
	case what == '$' && string(text) == "-1":
		return "", nil
	}
	return d.text(what, text)
}

// skip discards the elements of a list, given the text of its length.
func (d *Decoder) skip(length []byte) error {
	left, err := integer(length)
	for ; err == nil && left > 0; left-- {
		var what byte
		var text []byte
		if what, text, err = d.line(); err != nil {
			return err
		}
		switch what {
		case '$', '=':
			var size int64
			if size, err = integer(text); err == nil && size >= 0 {
				_, err = d.in.Discard(int(size) + 2)
			}
		case '*', '>', '~', '%':
			var more int64
			more, err = integer(text)
			if what == '%' {
				more *= 2
			}
			left += more
		}
	}
	return err
}

func integer(text []byte) (int64, error) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return 0, malformed("not a number")
	}
	return n, nil
}

// AwaitWholeReply waits for data, and reports whether the buffer then holds a complete reply of the script. It consumes
// nothing.
func (d *Decoder) AwaitWholeReply() bool {
	_, _ = d.in.Peek(1) // if the connection has failed, the read loop gets the same error
	data, _ := d.in.Peek(d.in.Buffered())
	for missing := 1; missing > 0; missing-- {
		line, rest, complete := bytes.Cut(data, []byte("\r\n"))
		if !complete || len(line) == 0 {
			return false
		}
		switch n, _ := strconv.Atoi(string(line[1:])); {
		case line[0] == '*' && 0 <= n && n <= len(rest):
			missing += n
		case line[0] == '$' && 0 <= n && n <= len(rest)-2:
			rest = rest[n+2:]
		case line[0] != ':' && line[0] != '-':
			return false
		}
		data = rest
	}
	return true
}

// HasBuffered reports whether data has been read from the connection, but not decoded yet.
func (d *Decoder) HasBuffered() bool { return d.in.Buffered() > 0 }
