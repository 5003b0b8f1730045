package fakeredis

import (
	"fmt"
	"slices"
	"testing"
)

// write encodes a request like a client.
func write(args []string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b
}

// FuzzParseRequest checks that parseRequest reports the correct length of a request, and that bytes after the request do not
// change the result. Encoding the parsed arguments and parsing them again must give the same arguments.
func FuzzParseRequest(f *testing.F) {
	for _, seed := range []string{
		"*1\r\n$4\r\nPING\r\n", "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n*1\r\n", "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$2\r\n\r\n\r\n",
		"*0\r\n", "*-1\r\n", "*01\r\n", "*1\r\n$-1\r\n", "*1\r\n+OK\r\n", "PING\r\n", "*1\r\n$4\r\nPINGxx", "*2147483647\r\n", "*\r\n", "*1\r",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		args, length, err := parseRequest(b)
		switch {
		case length < 0 || length > len(b):
			t.Fatalf("length %d of %d bytes", length, len(b))
		case err != nil && length != 0:
			t.Fatalf("length %d with error %v", length, err)
		case length == 0:
			return
		}
		again, same, err := parseRequest(b[:length:length])
		if same != length || err != nil || !slices.Equal(args, again) {
			t.Fatalf("%q alone is %q (%d, %v), but %q with more behind it", b[:length], again, same, err, args)
		}
		for cut := range length {
			if _, n, err := parseRequest(b[:cut]); n != 0 || err != nil {
				t.Fatalf("%q is a request of %d bytes (%v), and so is %q", b[:cut], n, err, b[:length])
			}
		}
		if back, n, err := parseRequest(write(args)); err != nil || n != len(write(args)) || !slices.Equal(args, back) {
			t.Fatalf("%q was written as %q, which says %q (%v)", args, write(args), back, err)
		}
	})
}
