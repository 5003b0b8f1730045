//go:build unix

package e2e

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// A sender imitates the Redis commands of a lock library that the tests cannot run, because that would need .NET, Rust crates
// or Spring. The Lua scripts come from a checkout of the library.
type sender struct {
	*testing.T
	conn *redis.Conn
	// name and ttl are derived from the library's settings in docs/reference/lock-libraries.md. value identifies this client as the
	// holder.
	name, value string
	ttl         time.Duration
}

func newSender(t *testing.T, address string, settings []string) *sender {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: address, DB: 1, Protocol: 2, MaxRetries: -1, ReadTimeout: time.Minute})
	t.Cleanup(func() { _ = client.Close() })
	s := &sender{T: t, conn: client.Conn(), name: "job", value: rand.Text()}
	all := strings.Join(settings, " ")
	if format := regexp.MustCompile(`RedisKeyFormat = "(.+?)"`).FindStringSubmatch(all); format != nil {
		s.name = strings.ReplaceAll(format[1], "{0}", s.name)
	}
	expiry := regexp.MustCompile(`(?:FromSeconds|from_secs)\((\d+)\)|(\d+)000\)`).FindStringSubmatch(all)
	if expiry == nil {
		t.Fatalf("no expiry in the settings %q", settings)
	}
	s.ttl = time.Duration(must(strconv.Atoi(expiry[1]+expiry[2]))) * time.Second
	return s
}

// call sends a command and returns the reply, or the error, as text.
func (s *sender) call(args ...any) string {
	reply, err := s.conn.Do(s.Context(), args...).Result()
	switch {
	case errors.Is(err, redis.Nil):
		return "nil"
	case err != nil:
		return err.Error()
	}
	return fmt.Sprint(reply)
}

// eval runs a script with EVALSHA, with the lock's name as the only key. If the server replies NOSCRIPT, eval falls back to
// EVAL.
func (s *sender) eval(script string, args ...any) string {
	rest := append([]any{1, s.name}, args...)
	if reply := s.call(append([]any{"EVALSHA", redis.NewScript(script).Hash()}, rest...)...); !strings.HasPrefix(reply, "NOSCRIPT") {
		return reply
	}
	return s.call(append([]any{"EVAL", script}, rest...)...)
}

// transient matches the errors with which a gateway may reply on a busy machine.
var transient = regexp.MustCompile(`^(TRYAGAIN|NOQUORUM) .*`)

// steps builds a lockClient from three functions. The replies OK, 1 and [1] count as success.
func steps(acquire, extend, release func() string) lockClient {
	return func(step string) string {
		reply := map[string]func() string{"acquire": acquire, "extend": extend, "release": release}[step]()
		if reply == "OK" || reply == "1" || reply == "[1]" {
			return "true"
		}
		return reply
	}
}

// scriptsIn returns the Lua scripts in the first file that matches glob, and that file's text. The first capture group of
// pattern must match the content of a string literal.
func scriptsIn(t *testing.T, checkout, glob, pattern string) (scripts []string, source string) {
	t.Helper()
	files := must(filepath.Glob(filepath.Join(checkout, glob)))
	if len(files) == 0 {
		t.Fatalf("%s has no file %s", checkout, glob)
	}
	source = strings.TrimPrefix(string(must(os.ReadFile(files[0]))), "\ufeff")
	for _, match := range regexp.MustCompile("(?s)"+pattern).FindAllStringSubmatch(source, -1) {
		if strings.Contains(match[1], "redis.call") {
			scripts = append(scripts, match[1])
		}
	}
	return scripts, source
}

// scriptWith returns the last script that contains text, or "".
func scriptWith(scripts []string, text string) string {
	for _, script := range slices.Backward(scripts) {
		if strings.Contains(script, text) {
			return script
		}
	}
	return ""
}

// connectLikeStackExchange sends the handshake of StackExchange.Redis, on which the other .NET libraries are built. Like
// that client, it ignores error replies to the handshake commands before ECHO. It returns a function that acquires the lock.
func (s *sender) connectLikeStackExchange() (acquire func() string) {
	s.Helper()
	for _, command := range []string{
		"SELECT 0", "CLIENT SETNAME host(SE.Redis-v2.8)", "CLIENT SETINFO lib-name SE.Redis", "CLIENT ID", "CONFIG GET replica-read-only",
		"CONFIG GET databases", "SENTINEL MASTERS", "INFO replication", "INFO server", "CLUSTER NODES", "GET __Booksleeve_TieBreak",
	} {
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		s.call(args...)
	}
	if echo, selected := s.call("ECHO", "\x00\xff"), s.call("SELECT", 1); echo != "\x00\xff" || selected != "OK" {
		s.Fatalf("the handshake ends with %q and %q", echo, selected)
	}
	return func() string { return s.call("SET", s.name, s.value, "EX", int(s.ttl.Seconds()), "NX") }
}

func sendStackExchange(_ *testing.T, s *sender, _ string) lockClient {
	ifHeld := func(command ...any) func() string {
		return func() string {
			watching, value := s.call("WATCH", s.name), s.call("GET", s.name)
			if watching != "OK" || value != s.value {
				s.call("UNWATCH")
				return cmp.Or(transient.FindString(watching), transient.FindString(value), "false")
			}
			s.call("MULTI")
			s.call(command...)
			return s.call("EXEC")
		}
	}
	return steps(s.connectLikeStackExchange(), ifHeld("EXPIRE", s.name, int(s.ttl.Seconds())), ifHeld("UNLINK", s.name))
}

func sendDistributedLock(t *testing.T, s *sender, checkout string) lockClient {
	t.Helper()
	scripts, source := scriptsIn(t, checkout, "src/*.Redis/Primitives/RedisMutexPrimitive.cs", `@"(.*?)"`)
	parameters := strings.NewReplacer(
		"{key}", "KEYS[1]", "{lockId}", "ARGV[1]", "{expiryMillis}", "ARGV[2]",
		"@key", "ARGV[1]", "@lockId", "ARGV[2]", "@expiryMillis", "ARGV[3]",
	)
	run := func(command string, args ...any) func() string {
		if strings.Contains(source, "@key") { // versions up to 1.1.0 also pass the key as the first script argument
			args = append([]any{s.name}, args...)
		}
		return func() string { return s.eval(parameters.Replace(scriptWith(scripts, command)), args...) }
	}
	return steps(s.connectLikeStackExchange(), run("pexpire", s.value, s.ttl.Milliseconds()), run("del", s.value))
}

func sendRedLockNet(t *testing.T, s *sender, checkout string) lockClient {
	t.Helper()
	run := func(file string, args ...any) func() string {
		_, script := scriptsIn(t, checkout, "*/Lua/"+file, "(.+)")
		script = strings.ReplaceAll(script, "\n", "\r\n") // as in a package that was built on Windows
		return func() string { return s.eval(script, args...) }
	}
	return steps(s.connectLikeStackExchange(), run("Extend.lua", s.value, s.ttl.Milliseconds()), run("Unlock.lua", s.value))
}

func sendRslock(t *testing.T, s *sender, checkout string) lockClient {
	t.Helper()
	scripts, _ := scriptsIn(t, checkout, "src/lock.rs", `r#"(.*?)"#`)
	value := "\x00\xff" + s.value[:18] // rslock uses 20 random bytes
	return steps(
		func() string { return s.call("SET", s.name, value, "NX", "PX", s.ttl.Milliseconds()) },
		func() string { return s.eval(scriptWith(scripts, "PX"), value, s.ttl.Milliseconds()) },
		func() string { return s.eval(scriptWith(scripts, "DEL"), value) },
	)
}

func sendSpring(t *testing.T, s *sender, checkout string) lockClient {
	t.Helper()
	const file = "*-redis/src/main/java/org/springframework/integration/redis/util/RedisLockRegistry.java"
	literals, source := scriptsIn(t, checkout, file, `_SCRIPT =\s*"+(.*?)"+;`)
	var scripts []string
	for _, literal := range literals {
		if !strings.Contains(strings.ToUpper(literal), "PUBLISH") { // scripts with PUBLISH are for Spring's PUB_SUB_LOCK mode
			scripts = append(scripts, regexp.MustCompile(`"\s*\+\s*"`).ReplaceAllString(literal, ""))
		}
	}
	// Since version 7.1, Spring Integration first tries a command that Redis 8.4 introduced. If the server replies with a
	// syntax error or does not know the command, the library falls back to its Lua script.
	orElse := func(fallback func() string, command ...any) func() string {
		return func() string {
			if strings.Contains(source, "ifEquals") {
				switch reply := s.call(command...); {
				case reply == "0": // the library treats 0 as false, and its script reports false as nil
					return "nil"
				case !regexp.MustCompile("ERR (syntax error|unknown command)").MatchString(reply):
					return reply
				}
			}
			return fallback()
		}
	}
	acquire := func() string { return s.eval(scriptWith(scripts, "'SET'"), s.value, s.ttl.Milliseconds()) }
	if len(scripts) == 1 { // version 5.5 has only the acquire script: it extends by acquiring again, and releases with UNLINK
		return steps(acquire, acquire, func() string { return s.call("UNLINK", s.name) })
	}
	renew := func() string { return s.eval(scriptWith(scripts, "PEXPIRE"), s.value, s.ttl.Milliseconds()) }
	release := func() string { return s.eval(scriptWith(scripts, "UNLINK"), s.value) }
	return steps(acquire,
		orElse(renew, "SET", s.name, s.value, "IFEQ", s.value, "PX", s.ttl.Milliseconds()),
		orElse(release, "DELEX", s.name, "IFEQ", s.value))
}

// compareWithRedis checks that a gateway replies like a Redis server, to the holder and to another client, while the lock is
// held and while it is free.
func compareWithRedis(t *testing.T, connect func(address string) lockClient, gateway string) {
	t.Helper()
	replies := func(address string) (all []string) {
		clients := map[string]lockClient{"a": connect(address), "b": connect(address)}
		for line := range strings.SplitSeq("a acquire,a acquire,b acquire,b extend,a extend,b release,a release,a release,a extend,a release", ",") {
			client, step, _ := strings.Cut(line, " ")
			reply := clients[client](step)
			for tries := 0; tries < 20 && transient.MatchString(reply); tries++ {
				reply = clients[client](step)
			}
			all = append(all, line+": "+reply)
		}
		return all
	}
	if got, want := replies(gateway), replies(quorumtest.RedisServer(t).Addr()); !slices.Equal(got, want) {
		t.Errorf("the gateway replies\n%q, but Redis replies\n%q", got, want)
	}
}
