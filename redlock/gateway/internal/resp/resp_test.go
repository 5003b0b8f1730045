package resp_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

var limits = resp.Limits{Args: 8, Arg: 1 << 20, Command: 2 << 20}

// read returns all commands from src as text, and the error that ended reading.
func read(src io.Reader, limits resp.Limits) ([]string, error) {
	r := resp.NewReader(limits)
	var commands []string
	for {
		args, err := r.Next()
		if err != nil {
			return commands, err
		}
		if args != nil {
			commands = append(commands, fmt.Sprintf("%q", args))
			continue
		}
		if err := r.Fill(src); err != nil {
			return commands, err
		}
	}
}

func TestReader_ParsesCommands(t *testing.T) {
	tests := map[string]struct {
		in   string
		want []string
	}{
		"an array":                      {"*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\n", []string{`["ECHO" "hi"]`}},
		"two pipelined commands":        {"*1\r\n$4\r\nPING\r\n*1\r\n$4\r\nQUIT\r\n", []string{`["PING"]`, `["QUIT"]`}},
		"an empty argument":             {"*2\r\n$4\r\nECHO\r\n$0\r\n\r\n", []string{`["ECHO" ""]`}},
		"bytes that look like protocol": {"*2\r\n$4\r\nECHO\r\n$6\r\n\r\n*1\r\n\r\n", []string{`["ECHO" "\r\n*1\r\n"]`}},
		"empty arrays are ignored":      {"*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n", []string{`["PING"]`}},
		"an inline command":             {"PING\r\n", []string{`["PING"]`}},
		"an inline command without CR":  {"ECHO a  b\n", []string{`["ECHO" "a" "b"]`}},
		"empty lines are ignored":       {"\r\n \r\nPING\r\n", []string{`["PING"]`}},
		"double quotes":                 {`ECHO "a \"b\" \x41\n\z\t\r\a\b"` + "\r\n", []string{`["ECHO" "a \"b\" A\nz\t\r\a\b"]`}},
		"single quotes":                 {`ECHO 'a \'b\' \n' ''` + "\r\n", []string{`["ECHO" "a 'b' \\n" ""]`}},
		"quotes inside a word":          {`ECHO a"b"` + "\r\n", []string{`["ECHO" "a\"b\""]`}},
		"half a command":                {"*2\r\n$4\r\nECHO\r\n$2\r\nh", nil},
		"an incomplete hex escape":      {`ECHO "\x4"` + "\r\n", []string{`["ECHO" "x4"]`}},
	}
	for name, tc := range tests {
		for how, src := range map[string]io.Reader{
			"at once":      strings.NewReader(tc.in),
			"byte by byte": iotest.OneByteReader(strings.NewReader(tc.in)),
		} {
			t.Run(name+" "+how, func(t *testing.T) {
				got, err := read(src, limits)
				if !errors.Is(err, io.EOF) || !slices.Equal(got, tc.want) {
					t.Errorf("read %v, %v, want %v", got, err, tc.want)
				}
			})
		}
	}
}

func TestReader_ReturnsProtocolErrors(t *testing.T) {
	tests := map[string]struct{ in, want string }{
		"too many arguments":                {"*9\r\n", "invalid multibulk length"},
		"non-numeric argument count":        {"*x\r\n", "invalid multibulk length"},
		"a number with a plus":              {"*+1\r\n", "invalid multibulk length"},
		"a number out of range":             {"*99999999999999999999\r\n", "invalid multibulk length"},
		"no length":                         {"*1\r\n$\r\n", "invalid bulk length"},
		"a negative length":                 {"*1\r\n$-1\r\n", "invalid bulk length"},
		"argument too large":                {"*1\r\n$1048577\r\n", "invalid bulk length: an argument of 1048577 bytes is over 1048576"},
		"command too large":                 {"*3\r\n$1048576\r\n" + strings.Repeat("x", 1<<20) + "\r\n$1048576\r\n" + strings.Repeat("x", 1<<20) + "\r\n$1\r\n", "invalid bulk length: the command is over 2097152 bytes"},
		"integer instead of bulk string":    {"*1\r\n:1\r\n", "expected '$', got ':'"},
		"empty line instead of bulk string": {"*1\r\n\r\n", "expected '$', got ' '"},
		"argument longer than its length":   {"*1\r\n$1\r\nab\r\n", "expected CRLF after an argument"},
		"unterminated quote":                {"ECHO \"a\r\n", "unbalanced quotes in request"},
		"text after a closing quote":        {"ECHO \"a\"b\r\n", "unbalanced quotes in request"},
		"a line without end":                {strings.Repeat("x", 70<<10), "too big inline request"},
		"a length without end":              {"*1\r\n$" + strings.Repeat("1", 70<<10), "too big inline request"},
		"a PROXY header":                    {"PROXY UNKNOWN\r\n", "the load balancer sends a PROXY header: turn that off (in HAProxy, remove send-proxy)"},
		"too many words":                    {"a b c d e f g h i\r\n", "too big inline request"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := read(strings.NewReader(tc.in), limits)
			var protocol *resp.ProtocolError
			if !errors.As(err, &protocol) || protocol.What != tc.want {
				t.Errorf("error %v, want %q", err, tc.want)
			}
		})
	}
}

// If Reserve denies the memory for a command, the reader skips that command and still reads the commands around it.
func TestReader_SkipsCommandWhenMemoryIsDenied(t *testing.T) {
	large := func(argument string) string { return "$100000\r\n" + strings.Repeat(argument, 100_000) + "\r\n" }
	in := "PING\r\n*3\r\n$4\r\nECHO\r\n" + large("a") + large("b") + "*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\n"
	tests := map[string]struct {
		room int // the number of bytes that Reserve grants
		want string
	}{
		"there is no room":         {0, "PING, skipped, ECHO hi"},
		"there is room for a part": {100_004, "PING, skipped, ECHO hi"},
		"there is room for all":    {200_004, "PING, ECHO a b, ECHO hi"},
	}
	for name, tc := range tests {
		for how, src := range map[string]io.Reader{"at once": strings.NewReader(in), "byte by byte": iotest.OneByteReader(strings.NewReader(in))} {
			t.Run(name+" "+how, func(t *testing.T) {
				limits, room := limits, tc.room
				limits.Reserve = func(bytes int) bool {
					room -= bytes
					return room >= 0
				}
				var got []string
				for r := resp.NewReader(limits); ; {
					args, err := r.Next()
					switch {
					case errors.Is(err, resp.ErrSkipped):
						got = append(got, "skipped")
					case err != nil:
						t.Fatal(err)
					case args != nil:
						words := string(bytes.Join(args, []byte(" ")))
						got = append(got, strings.NewReplacer(strings.Repeat("a", 100_000), "a", strings.Repeat("b", 100_000), "b").Replace(words))
					case r.Fill(src) != nil:
						if text := strings.Join(got, ", "); text != tc.want {
							t.Errorf("read %s, want %s", text, tc.want)
						}
						return
					}
				}
			})
		}
	}
}

// The announced length of an argument allocates nothing before the data arrives.
func TestReader_AllocatesOnlyForReceivedData(t *testing.T) {
	r := resp.NewReader(resp.Limits{Args: 1 << 20, Arg: 512 << 20, Command: 1 << 30})
	src := strings.NewReader("*1048576\r\n$536870912\r\nx")
	allocated := testing.AllocsPerRun(1, func() {
		for r.Fill(src) == nil {
			if _, err := r.Next(); err != nil {
				t.Fatal(err)
			}
		}
	})
	if r.Buffered() > 600<<20 || allocated > 100 {
		t.Errorf("buffered %d bytes in %v allocations, want no memory used for data that has not arrived", r.Buffered(), allocated)
	}
}

func TestAppend_EncodesRESP2AndRESP3(t *testing.T) {
	pairs := resp.Pairs{resp.Bulk("k"), resp.Int(1), resp.Bulk("l"), resp.Int(2)}
	tests := map[string]struct {
		value  resp.Value
		v2, v3 string
	}{
		"a status":               {resp.OK, "+OK\r\n", "+OK\r\n"},
		"an error on one line":   {resp.Error("ERR a\r\nb"), "-ERR a  b\r\n", "-ERR a  b\r\n"},
		"a number":               {resp.Int(-5), ":-5\r\n", ":-5\r\n"},
		"bytes":                  {resp.Bulk("a\r\n"), "$3\r\na\r\n\r\n", "$3\r\na\r\n\r\n"},
		"null":                   {resp.Null{}, "$-1\r\n", "_\r\n"},
		"null array":             {resp.NullArray{}, "*-1\r\n", "_\r\n"},
		"true":                   {resp.Bool(true), ":1\r\n", "#t\r\n"},
		"false":                  {resp.Bool(false), ":0\r\n", "#f\r\n"},
		"a list":                 {resp.Array{resp.Int(1), resp.Null{}}, "*2\r\n:1\r\n$-1\r\n", "*2\r\n:1\r\n_\r\n"},
		"a set":                  {resp.Set{resp.Int(1)}, "*1\r\n:1\r\n", "~1\r\n:1\r\n"},
		"a map":                  {resp.Map{resp.Bulk("k"), resp.Int(1)}, "*2\r\n$1\r\nk\r\n:1\r\n", "%1\r\n$1\r\nk\r\n:1\r\n"},
		"pairs as in XREADGROUP": {pairs, "*2\r\n*2\r\n$1\r\nk\r\n:1\r\n*2\r\n$1\r\nl\r\n:2\r\n", "%2\r\n$1\r\nk\r\n:1\r\n$1\r\nl\r\n:2\r\n"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			for version, want := range map[int]string{2: tc.v2, 3: tc.v3} {
				if got := string(resp.Append(nil, tc.value, version)); got != want {
					t.Errorf("RESP%d: got %q, want %q", version, got, want)
				}
			}
		})
	}
}

// FuzzReader checks that the commands do not depend on how the input is split into reads, stay within the limits, and
// cause no panic.
func FuzzReader(f *testing.F) {
	for _, seed := range []string{
		"*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\n", "PING\r\n", `ECHO "a\x00"` + "\r\n", "*0\r\n", "*1\r\n$-1\r\n", "$5\r\n", "*3\r\n$1\r\na\r\n",
	} {
		f.Add([]byte(seed))
	}
	small := resp.Limits{Args: 4, Arg: 64, Command: 128}
	f.Fuzz(func(t *testing.T, in []byte) {
		whole, err1 := read(bytes.NewReader(in), small)
		pieces, err2 := read(iotest.OneByteReader(bytes.NewReader(in)), small)
		if !slices.Equal(whole, pieces) || err1.Error() != err2.Error() {
			t.Errorf("%q is %v, %v at once, and %v, %v byte by byte", in, whole, err1, pieces, err2)
		}
		r := resp.NewReader(small)
		src := bytes.NewReader(in)
		for r.Fill(src) == nil {
			for {
				args, err := r.Next()
				if err != nil {
					return
				}
				if args == nil {
					break
				}
				if len(args) == 0 || len(args) > small.Args {
					t.Fatalf("got a command with %d arguments, want a count within the limit", len(args))
				}
				for _, arg := range args {
					if len(arg) > small.Arg {
						t.Fatalf("got an argument of %d bytes, which is over the limit", len(arg))
					}
				}
			}
		}
	})
}
