package gateway_test

import (
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// FuzzParseUsers checks that any file yields either users or a one-line *ConfigError without a password hash, and that CRLF
// line endings do not change whether the file is accepted.
func FuzzParseUsers(f *testing.F) {
	hash, err := hashOfSecret()
	testkit.Must(f, err)
	for _, file := range []string{"app HASH *\n", "# nobody\n\napp HASH LOCK.* ~jobs:* ~[a-z\n", "app\tHASH\t[\n", "app HASH ~\n", "\xff\xfea\x00", "app x *"} {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file string) {
		file = strings.ReplaceAll(file, "HASH", string(hash))
		_, err := gateway.ParseUsers(strings.NewReader(file))
		config := (*gateway.ConfigError)(nil)
		if err != nil && (!errors.As(err, &config) || strings.ContainsAny(err.Error(), "\r\n") || strings.Contains(err.Error(), string(hash))) {
			t.Errorf("ParseUsers(%q) = %T %q, want a one-line *ConfigError without the hash", file, err, err)
		}
		if !utf8.ValidString(file) || strings.ContainsAny(file, "\x00\r") {
			return // the file may be UTF-16, which replacing newlines would corrupt
		}
		_, again := gateway.ParseUsers(strings.NewReader(strings.ReplaceAll(file, "\n", "\r\n")))
		if (err == nil) != (again == nil) {
			t.Errorf("ParseUsers(%q) = %v, but %v with CRLF line endings", file, err, again)
		}
	})
}
