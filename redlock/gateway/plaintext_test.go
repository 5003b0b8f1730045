package gateway_test

import (
	"testing"

	"github.com/quorumlock/quorumlock/redlock/gateway"
)

func TestPlainText_DecodesUTF8AndUTF16(t *testing.T) {
	const text = "né 😀\r\n"
	tests := map[string]struct{ saved, want string }{
		"UTF-8":                             {text, text},
		"UTF-8 with BOM":                    {"\ufeff" + text, text},
		"UTF-16, little endian":             {"\xff\xfen\x00\xe9\x00 \x00\x3d\xd8\x00\xde\r\x00\n\x00", text},
		"UTF-16, big endian":                {"\xfe\xff\x00n\x00\xe9\x00 \xd8\x3d\xde\x00\x00\r\x00\n", text},
		"UTF-16 without BOM":                {"a\x00b\x00\n\x00", "ab\n"},
		"UTF-16 without BOM, big endian":    {"\x00a\x00b\x00\n", "ab\n"},
		"UTF-16 truncated inside a newline": {"\xff\xfea\x00\n", "a"},
		"Latin-1 is unchanged":              {"n\xe9", "n\xe9"},
		"binary data is unchanged":          {"\x00\x00\x01\x02", "\x00\x00\x01\x02"},
		"one letter":                        {"a", "a"},
		"empty":                             {"", ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := string(gateway.PlainText([]byte(tc.saved))); got != tc.want {
				t.Errorf("PlainText(%q) = %q, want %q", tc.saved, got, tc.want)
			}
		})
	}
}
