package scripttest

import (
	"bufio"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// OnlyDeclaredKeys runs do, and checks that every script that the server runs meanwhile touches only the keys passed to it
// in KEYS. Redis does not enforce this rule, but a Cluster relies on it while a slot moves. admin must be connected to a
// server that has no password and that only this test uses.
func OnlyDeclaredKeys(t *testing.T, admin *redis.Client, do func()) {
	t.Helper()
	var declared []string
	for _, line := range monitor(t, admin, do) {
		source, words := ParseMonitored(line)
		if strings.Contains(source, " lua]") {
			for _, key := range keysOf(t, admin, words) {
				if !slices.Contains(declared, key) {
					t.Errorf("a script runs %s on the key %q, but its call declares only %q", words[0], key, declared)
				}
			}
		} else if strings.HasPrefix(strings.ToLower(words[0]), "eval") {
			declared = keysOf(t, admin, words)
		}
	}
}

// monitoredWord matches a word of MONITOR's output, without its opening quote, up to the start of the next word. A quote
// alone does not end the word, because Valkey 8.1.1 does not escape all quotes.
var monitoredWord = regexp.MustCompile(`((?:\\.|[^\\])*?)"(?: "|\s*$)`)

// ParseMonitored splits a line of MONITOR's output into the source of the command and its words, which stay escaped.
func ParseMonitored(line string) (source string, words []string) {
	source, command, _ := strings.Cut(line, `"`)
	for _, match := range monitoredWord.FindAllStringSubmatch(command, -1) {
		words = append(words, match[1])
	}
	return source, words
}

// keysOf asks the server which words of a command are keys.
func keysOf(t *testing.T, admin *redis.Client, words []string) []string {
	t.Helper()
	args := make([]any, len(words))
	for i, word := range words {
		args[i] = word
	}
	keys, err := admin.CommandGetKeys(t.Context(), args...).Result()
	if err != nil && len(words) > 1 && !strings.Contains(err.Error(), "no key arguments") { // commands such as TIME and PUBLISH have no keys
		t.Fatalf("the keys of %q: %v", words, err)
	}
	return keys
}

// monitor returns what MONITOR prints while do runs.
func monitor(t *testing.T, admin *redis.Client, do func()) (lines []string) {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", admin.Options().Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // everything has been read
	output := bufio.NewReader(conn)
	next := func() string {
		line, err := output.ReadString('\n')
		if err != nil {
			t.Fatalf("MONITOR: %v", err)
		}
		return line
	}
	if _, err := conn.Write([]byte("MONITOR\r\n")); err != nil {
		t.Fatal(err)
	}
	next() // the reply to MONITOR
	do()
	const end = "end of the monitored commands"
	if err := admin.Echo(t.Context(), end).Err(); err != nil {
		t.Fatal(err)
	}
	for line := next(); !strings.Contains(line, end); line = next() {
		lines = append(lines, line)
	}
	return lines
}

// CoversAll checks that tested has the name of every script in folder, without ".lua". It skips fragments that
// are only included in other scripts, which say "head of" in their first line.
func CoversAll(t *testing.T, folder string, tested []string) {
	t.Helper()
	files, err := fs.Glob(os.DirFS(folder), "*.lua")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts found: %v", err)
	}
	for _, file := range files {
		source, err := os.ReadFile(filepath.Join(folder, file))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(string(source), "-- "+file+": head of") && !slices.Contains(tested, strings.TrimSuffix(file, ".lua")) {
			t.Errorf("no call of %s is tested", file)
		}
	}
}
