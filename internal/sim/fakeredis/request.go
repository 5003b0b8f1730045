package fakeredis

import (
	"bytes"
	"errors"
	"strconv"
)

var errRequest = errors.New("ERR Protocol error: a request is an array of strings")

// parseRequest parses the request at the start of b. It returns the arguments, which start with the name of the
// command, and the length in bytes, or 0 if the request is incomplete.
func parseRequest(b []byte) (args []string, length int, err error) {
	n, length, err := parseHeader(b, '*')
	for ; n > 0; n-- {
		size, header, err := parseHeader(b[length:], '$')
		start := length + header
		if length = start + size + 2; err != nil || header == 0 || length > len(b) {
			return nil, 0, err
		}
		args = append(args, string(b[start:length-2]))
	}
	return args, length, err
}

// parseHeader parses a line with a type and a number. It returns the length of the line, or 0 if that is incomplete.
func parseHeader(b []byte, kind byte) (n, length int, err error) {
	const most = 512 << 20 // Redis's limit for a string
	end := bytes.Index(b, []byte("\r\n"))
	if end < 0 {
		return 0, 0, nil
	}
	n, err = strconv.Atoi(string(b[min(1, end):end]))
	if err != nil || b[0] != kind || n < 0 || n > most {
		return 0, 0, errRequest
	}
	return n, end + 2, nil
}
