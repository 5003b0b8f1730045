package fakeredis_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
)

// Programs under test may send their own scripts, so the fake must convert values between Lua and RESP as Redis does.
func TestEval_ConvertsValuesLikeRedis(t *testing.T) {
	for name, tc := range map[string]struct {
		source string
		want   string // the reply to a call with a key "k" and an argument "a"
	}{
		"a string":                          {"return ARGV[1]", `$"a"`},
		"a number":                          {"return 7.9", ":7"},
		"true":                              {"return true", ":1"},
		"false":                             {"return false", "_2"},
		"nothing":                           {"local x = 1", "_2"},
		"a list up to the nil":              {"return {1, 'b', {3}, nil, 5}", `*[:1 $"b" *[:3]]`},
		"a status":                          {"return {ok = 'FINE'}", "+FINE"},
		"an error":                          {"return {err = 'BAD thing'}", "-BAD thing"},
		"a command's status":                {"return redis.call('SET', KEYS[1], 5)", "+OK"},
		"a command's text":                  {"return redis.call('GET', 'old')", `$"text"`},
		"a missing key":                     {"return redis.call('GET', 'none') == false", ":1"},
		"an error that is caught":           {"return redis.pcall('GET').err", `$"ERR wrong number of arguments for 'get' command"`},
		"an error that Lua's pcall catches": {"return {pcall(redis.call, 'GET')}", "*[_2 -ERR wrong number of arguments for 'get' command]"},
		"variables after an error": {"local n, f = 1 f = function() n = n + 1 return n end\n" +
			"pcall(error, 'x') f() n = n + 10 return {f(), n}", "*[:13 :13]"},
		"the SHA1 of a text": {"return redis.sha1hex('')", `$"da39a3ee5e6b4b0d3255bfef95601890afd80709"`},
		"numbers as Lua reads them": {
			"return {tonumber('1e3'), tonumber(' 5 '), tonumber('ff', 16), tonumber('010'), tonumber('x') == nil}",
			"*[:1000 :5 :255 :10 :1]",
		},
		"large numbers as arguments": {"redis.call('SET', 'n', 2^53 - 1) return redis.call('GET', 'n')", `$"9007199254740991"`},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
				s.Put("old", "text", 0)
				dial(t, l).want(t, tc.want, "EVAL", tc.source, "1", "k", "a")
			})
		})
	}
}

// A script that fails returns an error, and the writes that it made before the error are not rolled back.
func TestEval_FailedScriptKeepsEarlierWrites(t *testing.T) {
	for name, tc := range map[string]struct{ source, want string }{
		"a syntax error": {"return return", "-ERR Error compiling script"},
		"a line that the interpreter would misread": {"local a, b = 1, 2\na, b = b, a\nreturn a", "-ERR Error compiling script"},
		"a wrong command": {"redis.call('SET', 'done', 'stays') redis.call('GET') redis.call('SET', 'after', 1)", "-ERR wrong number of arguments"},
		"a wrong type":    {"redis.call('SET', 'done', 'stays') return redis.call('GET', 'spoiled')", "-WRONGTYPE Operation"},
		"an error of Lua": {"redis.call('SET', 'done', 'stays') return 1 < 'x'", "-ERR user_script:1:"},
		"a thrown table":  {"redis.call('SET', 'done', 'stays') error({err = 'BAD thing'})", "-BAD thing"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
				s.Spoil("spoiled")
				c := dial(t, l)
				if got := c.do(t, "EVAL", tc.source, "0").String(); !strings.HasPrefix(got, tc.want) {
					t.Errorf("the reply is %s, want %s...", got, tc.want)
				}
				if strings.Contains(tc.source, "done") {
					wantValue(t, s, "done", "stays")
				}
				wantValue(t, s, "after", "")
				c.want(t, ":2", "EVAL", "return 2", "0")
			})
		})
	}
}
