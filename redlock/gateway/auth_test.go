package gateway_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

const secret = "correct-horse-battery"

// users returns two users with the same password: app, with some permissions, and default, with all.
func users(t *testing.T) *gateway.Users {
	t.Helper()
	return usersFile(t, "# who may log in\n\napp HASH LOCK.* cache.get\ndefault\tHASH *\n")
}

func TestAuth_OnlyLoginCommandsWorkBeforeLogin(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.gateway(gateway.WithUsers(users(t)))
	const noAuth = "-NOAUTH Authentication required."
	tests := map[string]string{
		"PING":                            noAuth,
		"ECHO hi":                         noAuth,
		"LOCK.ACQUIRE job one 1000":       noAuth,
		"LOCK.STATUS job":                 noAuth,
		"CACHE.GET k":                     noAuth,
		"TASK.PUBLISH s p":                noAuth,
		"XLEN s":                          noAuth,
		"INFO":                            noAuth,
		"COMMAND":                         noAuth,
		"MODULE LIST":                     noAuth,
		"CLIENT ID":                       noAuth,
		"SELECT 0":                        noAuth,
		"RESET":                           noAuth,
		"NOTHING":                         noAuth,
		"AUTH wrong":                      "-WRONGPASS invalid username-password pair or user is disabled.",
		"AUTH nobody " + secret:           "-WRONGPASS invalid username-password pair or user is disabled.",
		"AUTH app wrong":                  "-WRONGPASS invalid username-password pair or user is disabled.",
		"AUTH app " + secret + "x":        "-WRONGPASS invalid username-password pair or user is disabled.",
		"HELLO 3 AUTH app wrong":          "-WRONGPASS invalid username-password pair or user is disabled.",
		"HELLO":                           "-NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
		"AUTH " + secret:                  "+OK",
		"AUTH app " + secret:              "+OK",
		"HELLO 3 AUTH app " + secret:      "%7",
		"QUIT":                            "+OK",
		"AUTH " + strings.Repeat("x", 80): "-WRONGPASS invalid username-password pair or user is disabled.",
	}
	for command, want := range tests {
		t.Run(command, func(_ *testing.T) {
			l := s.dial()
			l.want(command, want)
		})
	}
	if f.keys() != 0 {
		t.Error("an unauthenticated client acquired a lock")
	}
}

// A client that is not logged in cannot make the gateway use much memory.
func TestAuth_LimitsRequestSizeBeforeLogin(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(users(t)))
	for _, in := range []string{"*17\r\n", "*2\r\n$4\r\nAUTH\r\n$1025\r\n"} {
		l := s.dial()
		l.send(in)
		if got := l.read(); !strings.HasPrefix(got, "-ERR Protocol error") {
			t.Errorf("request %q: got %q, want a protocol error", in, got)
		}
	}
	l := s.dial()
	l.send("AUTH " + secret + "\r\n" + bulk("ECHO", strings.Repeat("x", 100<<10)))
	if got := []string{l.read(), l.read()}; got[0] != "+OK" || got[1] != "$102400" {
		t.Errorf("AUTH and a large ECHO: got %q, want both to succeed", got)
	}
}

func TestAuth_EnforcesCommandPermissions(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(users(t)))
	l := s.dial()
	const noPerm = "-NOPERM User app has no permissions to run the '%' command"
	steps := [][2]string{
		{"AUTH app " + secret, "+OK"},
		{"LOCK.ACQUIRE job one 60000", ":1"},
		{"CACHE.GET k", "$-1"},
		{"CACHE.SET k v 1000", noPerm},
		{"XLEN s", noPerm},
		{"INFO", noPerm},
		{"PING", "+PONG"},
		{"AUTH wrong", "-WRONGPASS invalid username-password pair or user is disabled."},
		{"LOCK.RELEASE job one", ":1"}, // a failed AUTH keeps the previous login
		{"AUTH default " + secret, "+OK"},
		{"CACHE.SET k v 1000", "+OK"},
		{"RESET", "+RESET"},
		{"PING", "-NOAUTH Authentication required."},
	}
	for _, step := range steps {
		l.send(step[0] + "\r\n")
		want := strings.ReplaceAll(step[1], "'%'", "'"+strings.ToLower(strings.Fields(step[0])[0])+"'")
		if got := l.read(); got != want {
			t.Errorf("%s: got %q, want %q", step[0], got, want)
		}
	}
}

func TestAuth_RepliesLikePasswordlessRedisIfNoUsersAreConfigured(t *testing.T) {
	t.Parallel()
	l := newFleet(t).gateway().dial()
	for _, step := range [][2]string{
		{"PING", "+PONG"},
		{"AUTH x", "-ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"},
		{"AUTH somebody x", "-WRONGPASS invalid username-password pair or user is disabled."},
		{"HELLO 2 AUTH default x", "*14"},
	} {
		l.want(step[0], step[1])
	}
}

// Passwords must not appear in replies, INFO, metrics, or the log at any level.
func TestAuth_NeverRevealsPasswords(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	s := newFleet(t).gateway(gateway.WithUsers(users(t)), gateway.WithLogger(logger))
	answers := ""
	for _, command := range []string{
		"AUTH " + secret, "AUTH app " + secret + "1", "AUTH a b " + secret, "HELLO 3 AUTH app " + secret, "HELLO " + secret,
		secret, "*" + secret, "HELLO 3 " + secret, "AUTH " + secret + "\r\n" + secret, "CLIENT " + secret + secret,
	} {
		l := s.dial()
		l.send(command + "\r\nQUIT\r\n")
		for {
			line := l.read()
			answers += line + "\n"
			if strings.HasSuffix(line, "closed") {
				break
			}
		}
	}
	c := s.dial()
	c.send("AUTH " + secret + "\r\nINFO everything\r\n")
	for line := c.read(); !strings.HasPrefix(line, "cmdstat_info"); line = c.read() {
		answers += line
		if strings.HasPrefix(line, "cmdstat_hello") {
			break
		}
	}
	testkit.Must(t, s.Close())
	answers = strings.ReplaceAll(answers, "-ERR unknown command '"+secret+"'", "") // only the client that sent it sees this
	_, metrics := s.page("/metrics")
	for what, text := range map[string]string{"an answer": answers, "the log": log.String(), "a metric": metrics} {
		if strings.Contains(text, secret) || strings.Contains(text, "$2a$") {
			t.Errorf("a password is in %s:\n%s", what, text)
		}
		if text == "" {
			t.Errorf("%s is empty, so this tests nothing", what)
		}
	}
}

func TestParseUsers_RejectsInvalidFiles(t *testing.T) {
	hash, err := gateway.HashPassword("x")
	testkit.Must(t, err)
	tests := map[string]struct{ file, want string }{
		"no users":                               {"# nobody\n", "gateway: the file has no users"},
		"no hash":                                {"app\n", "gateway: line 1: expected a user name, a password hash and the allowed commands"},
		"no commands":                            {"app " + hash + "\n", "gateway: line 1: expected a user name, a password hash and the allowed commands"},
		"a plain password":                       {"app hunter2 *\n", `gateway: line 1: the second field of user "app" is not a bcrypt hash: create one with redlock password`},
		"duplicate user":                         {"app " + hash + " *\napp " + hash + " *\n", `gateway: line 2: user "app" is listed twice`},
		"duplicate user after a byte-order mark": {"\ufeffapp " + hash + " *\napp " + hash + " *\n", `gateway: line 2: user "app" is listed twice`},
		"UTF-16":                                 {"\xff\xfe" + strings.Join(strings.Split("app\r\nbob", ""), "\x00") + "\x00", "gateway: line 1: expected a user name, a password hash and the allowed commands; line 2: expected a user name, a password hash and the allowed commands"},
		"Latin-1 name":                           {"j\xfcrgen " + hash + " *\n", `gateway: line 1: the name "j\xfcrgen" is not valid UTF-8: save the file as UTF-8`},
		"a quoted name":                          {`"app" ` + hash + " *\n", `gateway: line 1: the name "\"app\"" begins or ends with a quotation mark: remove the quotation marks`},
		"curly quotes":                           {"“app” " + hash + " *\n", `gateway: line 1: the name "\u201capp\u201d" begins or ends with a quotation mark: remove the quotation marks`},
		"a colon":                                {"app: " + hash + " *\n", `gateway: line 1: the name "app:" ends with a colon: replace the colon with a space`},
		"a comma":                                {"app, " + hash + " *\n", `gateway: line 1: the name "app," has a comma: separate fields with spaces`},
		"an invisible space":                     {"\u200bapp " + hash + " *\n", `gateway: line 1: the name "\u200bapp" has an invisible character: retype it`},
		"byte-order mark inside a name":          {"# no line end\napp " + hash + " *\nb\ufeffob " + hash + " *\n", `gateway: line 3: the name "b\ufeffob" has an invisible character: retype it`},
		"a quoted pattern":                       {"app " + hash + " * ~\"a:*\"\n", `gateway: line 1: user "app": the pattern "~\"a:*\"" begins or ends with a quotation mark: remove the quotation marks`},
		"joined patterns":                        {"app " + hash + " * ~a:*,~b:*\n", `gateway: line 1: user "app": the pattern "~a:*,~b:*" has a comma: separate fields with spaces`},
		"a list of patterns":                     {"app " + hash + " * ~a:*, ~b:*\n", `gateway: line 1: user "app": the pattern "~a:*," has a comma: separate fields with spaces`},
		"Latin-1 pattern":                        {"app " + hash + " * ~j\xfc:*\n", `gateway: line 1: user "app": the pattern "~j\xfc:*" is not valid UTF-8: save the file as UTF-8`},
		"invisible character in a pattern":       {"app " + hash + " * ~a:*\u200d\n", `gateway: line 1: user "app": the pattern "~a:*\u200d" has an invisible character: retype it`},
		"an unknown command":                     {"app " + hash + " LOK.*\n", `gateway: line 1: user "app": pattern "lok.*" matches no command`},
		"a broken pattern":                       {"app " + hash + " [\n", `gateway: line 1: user "app": pattern "[": syntax error in pattern`},
		"htpasswd format":                        {"app:" + hash + " *\n", "gateway: line 1: the password hash must be the second field: separate the name, the hash and the commands with spaces (htpasswd writes a colon)"},
		"second hash":                            {"app " + hash + " * " + hash + "\n", "gateway: line 1: the password hash must be the second field: separate the name, the hash and the commands with spaces (htpasswd writes a colon)"},
		"truncated hash":                         {"app " + hash[:59] + " *\n", `gateway: line 1: the hash of user "app" is truncated: create a new one with redlock password`},
		"bcrypt cost too high":                   {"app $2a$31" + hash[6:] + " *\n", `gateway: line 1: the hash of "app" has bcrypt cost 31, and the maximum is 14: create a new one with redlock password`},
		"several errors":                         {"app\nbob\n", "gateway: line 1: expected a user name, a password hash and the allowed commands; line 2: expected a user name, a password hash and the allowed commands"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if _, err := gateway.ParseUsers(strings.NewReader(tc.file)); err == nil || err.Error() != tc.want {
				t.Errorf("ParseUsers() = %v, want %s", err, tc.want)
			}
		})
	}
	for _, password := range []string{"", strings.Repeat("x", 73)} {
		if _, err := gateway.HashPassword(password); err == nil {
			t.Errorf("HashPassword accepted a password of %d bytes, want an error", len(password))
		}
	}
}

// The checks for common mistakes must not reject files that are unusual but valid.
func TestParseUsers_AcceptsUnusualValidFiles(t *testing.T) {
	t.Parallel()
	hash, err := hashOfSecret()
	testkit.Must(t, err)
	tests := map[string]string{
		"joined files with byte-order marks": "\ufeffone HASH *\n\ufefftwo HASH *\n",
		"Windows line ends":                  "one HASH *\r\ntwo HASH * ~a\r\n",
		"punctuation inside patterns":        "one HASH * ~a,b:'c':* ~jobs:\n" + `two HASH * ~\"quoted?` + "\n",
		"non-ASCII names":                    "Jürgen HASH *\n王 HASH * ~задачи:*\n",
	}
	for name, file := range tests {
		t.Run(name, func(t *testing.T) {
			users, err := gateway.ParseUsers(strings.NewReader(strings.ReplaceAll(file, "HASH", string(hash))))
			testkit.Must(t, err)
			s := newFleet(t).gateway(gateway.WithUsers(users))
			for line := range strings.Lines(strings.ReplaceAll(file, "\ufeff", "")) {
				want(t, s.as(strings.Fields(line)[0]), "PING", "PONG")
			}
		})
	}
}

// bcrypt is slow on purpose, so Close must not wait until all pending passwords are checked.
func TestClose_DoesNotWaitForPendingLogins(t *testing.T) {
	t.Parallel()
	const clients, logins = 4, 4
	hash, err := bcrypt.GenerateFromPassword([]byte(secret), 8) // slow, yet bearable with the race detector on a busy machine
	testkit.Must(t, err)
	s := newFleet(t).gateway(gateway.WithUsers(usersFile(t, "default "+string(hash)+" *\n")))
	for range clients {
		s.dial().send(strings.Repeat("AUTH x\r\n", logins))
	}
	testkit.Eventually(t, "the first password is checked", func() bool { return s.Stats().LoginsFailed > 0 })
	testkit.Must(t, s.Close())
	if n := s.Stats().LoginsFailed; n == clients*logins {
		t.Errorf("all %d passwords were checked, want Close to cancel the pending logins", n)
	}
}

// Checking a password is expensive, so a connection gets only a few login attempts, even if it pipelines many. The limit also
// applies after a login, so that a user cannot guess other users' passwords.
func TestAuth_LimitsAttemptsPerConnection(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(users(t)))
	for name, l := range map[string]*rawConn{"before a login": s.dial(), "after a login": s.login("app")} {
		l.send(strings.Repeat("AUTH x\r\n", 100) + "QUIT\r\n")
		tries := 0
		for strings.HasPrefix(l.read(), "-WRONGPASS") {
			tries++
		}
		if tries < 3 || tries > 10 {
			t.Errorf("%s: the gateway allowed %d login attempts, want 3 to 10", name, tries)
		}
	}
}

// A client that does not log in in time is disconnected, even if it keeps sending commands.
func TestAuth_DisconnectsClientThatDoesNotLogIn(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway(gateway.WithUsers(users(t)), gateway.WithReadTimeout(3*time.Second)) // time to log in on a busy machine
	user := s.login("default")
	silent, busy := s.dial(), s.dial()
	testkit.Eventually(t, "both unauthenticated clients are disconnected", func() bool {
		_, _ = busy.Write([]byte("PING\r\n")) // fails once the gateway has closed the connection
		return s.Stats().Connected == 3 && s.Stats().Connections == 1
	})
	if got := silent.read(); got != "closed" {
		t.Errorf("the silent connection read %q, want closed", got)
	}
	user.want("PING", "+PONG")
}

// The CACHE commands have their own permissions. To keep users from bypassing those permissions, the LOCK and TASK commands,
// and the commands that are forwarded to the data server, must not write to the cache's Redis keys.
func TestCacheKeys_CannotBeWrittenByOtherCommands(t *testing.T) {
	t.Parallel()
	c := newFleet(t).gateway().client()
	want(t, c, "CACHE.LOCK user:1 60000 0", "LOAD")
	for _, command := range []string{
		"LOCK.ACQUIRE rl:{user:1} one 1000", "LOCK.RELEASE rl:{user:1} one", "DEL tasks rl:{user:1}:l", "EXPIRE rl:{user:1}:l 0",
		"XADD rl:{user:1}:v * a b", "TASK.PUBLISH rl:{user:1}:v x", "TASK.RETRY tasks 1-1 x 0 rl:{user:1}:v dead 3",
		"XGROUP CREATE rl:{user:2}:v g $ MKSTREAM", "TASK.CONSUME g c rl:{user:2}:v 1 0",
	} {
		if got := do(c, command); !strings.HasPrefix(got, "ERR names that begin with 'rl:{' are reserved") {
			t.Errorf("%s: got %s, want the error for reserved names", command, got)
		}
	}
	want(t, c, "CACHE.LOCK user:1 60000 0", "WAIT")
	want(t, c, "CACHE.SET user:1 value 60000", "OK")
	want(t, c, "EXISTS rl:{user:1}:v", "1") // reading is allowed
}

func TestParseUsers_ErrorsStayShort(t *testing.T) {
	for want, file := range map[string]string{
		"larger than 16 MiB":    strings.Repeat("x", safetext.MaxFile+1),
		"line 1: expected":      strings.Repeat("x\n", 100_000),
		"is not a bcrypt hash:": strings.Repeat("x", 10_000) + " hash *",
	} {
		if _, err := gateway.ParseUsers(strings.NewReader(file)); err == nil || len(err.Error()) > 2000 || !strings.Contains(err.Error(), want) {
			t.Errorf("got %.3000v, want a short error with %q", err, want)
		}
	}
}
