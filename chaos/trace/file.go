package trace

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"unicode/utf16"
	"unicode/utf8"
)

// A File is one of the files of a history.
type File struct {
	Name string
	Text io.Reader
}

// A Fault is a line that could not be used, or whose meaning is ambiguous, so the check may have missed a violation.
type Fault struct {
	File string
	Line int    // 0 if the fault concerns the whole file
	Rule string // what is wrong, and the remedy
}

// String returns a text such as `worker.log:7: "client" is missing`.
func (f Fault) String() string {
	if f.Line == 0 {
		return Printable(fmt.Sprintf("%s: %s", f.File, f.Rule))
	}
	return Printable(fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Rule))
}

// MaxSize is the maximum total size of the files of a history, in bytes.
const MaxSize = 1 << 30

// ErrTooLarge means that the files of a history are larger than [MaxSize].
var ErrTooLarge = errors.New("the history is larger than 1 GiB: select the lines of some locks with grep, or judge a shorter period")

// MaxLine is the maximum length of a line or an indented JSON object, in bytes.
const MaxLine = 16 << 20

// ErrLineTooLong means that a line or an indented JSON object is longer than [MaxLine].
var ErrLineTooLong = errors.New("the line is longer than 16 MiB: write one event per line, and split a JSON array with jq -c '.[]'")

// checkSizes refuses a history before it is read, as far as the sizes of its files are known.
func checkSizes(files []File) error {
	var total int64
	for _, file := range files {
		known, ok := file.Text.(interface{ Stat() (fs.FileInfo, error) })
		if !ok {
			continue
		}
		if info, err := known.Stat(); err == nil && info.Mode().IsRegular() {
			if total += info.Size(); total > MaxSize {
				return fmt.Errorf("%s: %w", file.Name, ErrTooLarge)
			}
		}
	}
	return nil
}

// A meteredReader fails with [ErrTooLarge] once more than left bytes were read.
type meteredReader struct {
	source io.Reader
	left   int64
}

func (m *meteredReader) Read(p []byte) (int, error) {
	n, err := m.source.Read(p)
	if m.left -= int64(n); m.left < 0 {
		return n, ErrTooLarge
	}
	return n, err
}

// eachRow calls use for each row of a text that is not blank, with the number of the row's first line. A row is one line,
// or the lines of an indented JSON object. use must not retain the row.
func eachRow(text io.Reader, use func(row []byte, number int)) error {
	var (
		lines  = bufio.NewReaderSize(decoded(bufio.NewReader(text)), 1<<16)
		object []byte // the lines of an indented object so far
		first  int
		indent int // of the object's opening brace
	)
	flush := func() {
		if len(object) > 0 {
			use(object, first)
		}
		object = object[:0]
	}
	for number := 1; ; number++ {
		line, err := nextLine(lines)
		if errors.Is(err, ErrLineTooLong) || len(object) > MaxLine {
			return fmt.Errorf("line %d: %w", number, ErrLineTooLong)
		}
		row := bytes.TrimSpace(line)
		depth := len(line) - len(bytes.TrimLeft(line, " \t"))
		switch {
		case len(row) == 0:
		case len(object) > 0 && depth > indent:
			object = append(object, row...)
		case len(object) > 0 && row[0] == '}':
			object = append(object, row...)
			flush()
		case string(row) == "{":
			flush()
			object, first, indent = append(object, row...), number, depth
		default:
			flush()
			use(row, number)
		}
		if errors.Is(err, io.EOF) {
			flush()
			return nil
		} else if err != nil {
			return err
		}
	}
}

// ReadLine is like r.ReadSlice('\n'), but also reads lines that are longer than r's buffer. It stops with [ErrLineTooLong]
// instead of reading more than [MaxLine] bytes. NUL bytes, which a crash or a truncation can leave in a file, are dropped.
func ReadLine(r *bufio.Reader) (line []byte, err error) {
	for {
		part, err := r.ReadSlice('\n')
		if bytes.IndexByte(part, 0) >= 0 {
			part = bytes.ReplaceAll(part, []byte{0}, nil)
		}
		switch {
		case len(line)+len(part) > MaxLine:
			return nil, ErrLineTooLong
		case errors.Is(err, bufio.ErrBufferFull):
			line = append(line, part...)
		case line == nil:
			return part, err
		default:
			return append(line, part...), err
		}
	}
}

// nextLine returns the next line as UTF-8, without byte order mark.
func nextLine(lines *bufio.Reader) ([]byte, error) {
	line, err := ReadLine(lines)
	if !utf8.Valid(line) {
		line = fromLatin1(line)
	}
	return bytes.TrimPrefix(line, []byte("\ufeff")), err
}

// fromLatin1 converts the bytes that are not UTF-8, so that a lock has the same name in files of both encodings.
func fromLatin1(line []byte) []byte {
	converted := make([]byte, 0, len(line))
	for len(line) > 0 {
		r, size := utf8.DecodeRune(line)
		if size == 1 {
			r = rune(line[0])
		}
		converted, line = utf8.AppendRune(converted, r), line[size:]
	}
	return converted
}

// decoded returns the text as UTF-8. Windows saves the output of a command as UTF-16.
func decoded(text *bufio.Reader) io.Reader {
	mark, err := text.Peek(2)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return &utf16Reader{err: err} // Peek has consumed the error
	case string(mark) == "\xfe\xff":
		return &utf16Reader{source: text, order: binary.BigEndian}
	case string(mark) == "\xff\xfe":
		return &utf16Reader{source: text, order: binary.LittleEndian}
	}
	return text
}

// A utf16Reader converts UTF-16 to UTF-8.
type utf16Reader struct {
	source  io.Reader
	order   binary.ByteOrder
	pending []byte
	err     error
}

func (r *utf16Reader) Read(p []byte) (int, error) {
	if len(r.pending) == 0 {
		var units []uint16
		for pair := make([]byte, 2); r.err == nil && (len(units) < 4096 || startsPair(units[len(units)-1]) && len(units) < 8192); {
			if _, r.err = io.ReadFull(r.source, pair); r.err == nil {
				units = append(units, r.order.Uint16(pair))
			}
		}
		if r.pending = []byte(string(utf16.Decode(units))); len(r.pending) == 0 {
			return 0, r.err
		}
	}
	n := copy(p, r.pending)
	r.pending = r.pending[n:]
	return n, nil
}

// startsPair reports whether a UTF-16 code unit is the first half of a surrogate pair.
func startsPair(unit uint16) bool { return unit&0xfc00 == 0xd800 }
