package gateway_test

import (
	"regexp"
	"strings"
	"testing"
)

var unixTime = regexp.MustCompile(`\b\d{10}\b`)

// The steps send each syntactic form of the commands. ID stands for the task's entry ID, and NOW for a timestamp.
func TestCommands_ReturnExpectedReplyForEveryValidSyntax(t *testing.T) {
	t.Parallel()
	c := newFleet(t).gateway().client()
	id := do(c, "TASK.PUBLISH s payload")
	for _, step := range [][2]string{
		{"LOCK.ACQUIRE job one 30000", "1"},
		{"lock.acquire job two 10", "0"},
		{"LOCK.ACQUIRE job two 600000 wait 1 token", "[0 <nil>]"},
		{"LOCK.ACQUIRE job two 1000 RENEW WAIT 0", "0"},
		{"LOCK.EXTEND job one 20000", "1"},
		{"LOCK.TOKEN job two", "nil"},
		{"LOCK.RELEASE job one", "1"},
		{"CACHE.LOCK user:1 5000 10000", "LOAD"},
		{"CACHE.LOCK user:1 5000 10000", "WAIT"},
		{"CACHE.LOCK user:1 5000 1 TOKEN BLOCK", "[WAIT <nil>]"},
		{"CACHE.SET user:1 v 600000", "OK"},
		{"CACHE.GET user:1", "v"},
		{"CACHE.DEL user:1", "OK"},
		{"CACHE.GET user:1", "nil"},
		{"TASK.CONSUME g c s 10 0", "map[s:[[ID [payload payload timestamp NOW retry_count 0]]]]"},
		{"TASK.CONSUME g c s 10 1", "nil"},
		{"TASK.RECLAIM g c s d 30000 10 5 CURSOR ID", "[ [] [] []]"},
		{"TASK.TOUCH s g ID c 1", "1"},
		{"TASK.FAIL s g ID c 1 r d 3 error broken", "RETRIED"},
		{"TASK.FINISH s g ID c 1", "0"},
		{"TASK.ACK s g ID", "0"},
		{"TASK.RETRY s ID payload 3 r d 3", "OK"},
		{"XLEN r", "1"},
		{"XLEN d", "1"},
		{"XGROUP CREATE s other $", "OK"},
		{"TYPE s", "stream"},
		{"EXISTS s r nothing", "2"},
		{"DEL r d", "2"},
		{"PING", "PONG"},
		{"PING hello", "hello"},
		{"ECHO hello", "hello"},
		{"SELECT 0", "OK"},
		{"CLIENT GETNAME", "nil"},
		{"client setname me", "OK"},
		{"CLIENT GETNAME", "me"},
		{"CLIENT SETINFO LIB-NAME x", "OK"},
		{"MODULE LIST", "[map[name:cachelock ver:1] map[name:taskqueue ver:1] map[name:distlock ver:1]]"},
		{"COMMAND INFO lock.token nothing", "[[lock.token -3 [write] 1 1 1 [@lock] [] [] []] <nil>]"},
		{"COMMAND INFO task.retry EXISTS", "[[task.retry 8 [write denyoom] 1 1 1 [@task] [] [] []] [exists -2 [readonly] 1 -1 1 [@data] [] [] []]]"},
		{"COMMAND DOCS nothing", "map[]"},
		{"COMMAND DOCS QUIT", "map[quit:map[group:connection since:1.0.0 summary:Closes the connection.]]"},
		{"QUIT now", "OK"},
	} {
		got := unixTime.ReplaceAllString(doWithRetry(c, strings.ReplaceAll(step[0], "ID", id)), "NOW")
		if want := strings.ReplaceAll(step[1], "ID", id); got != want {
			t.Errorf("%s: got %q, want %q", step[0], got, want)
		}
	}
	for command, want := range map[string]string{
		"INFO":                              "# Server\r\n",
		"INFO Stats COMMANDSTATS":           "# Commandstats\r\ncmdstat_",
		"HELLO":                             "server:redis",
		"HELLO 3 AUTH default x SETNAME me": "proto:3",
		"COMMAND":                           "[xtrim -4 [write] 1 1 1 [@data] [] [] []]",
	} {
		if got := do(c, command); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q in it", command, got, want)
		}
	}
}

// split splits a line at spaces. "" is an empty argument, and \x20 stands for a space.
func split(line string) []string {
	var args []string
	for word := range strings.FieldsSeq(line) {
		args = append(args, strings.Trim(strings.ReplaceAll(word, `\x20`, " "), `"`))
	}
	return args
}

func TestCommands_RejectInvalidArguments(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 1<<20)
	const (
		arity  = "ERR wrong number of arguments for '%' command"
		number = "ERR value is not an integer or out of range"
		syntax = "ERR syntax error"
	)
	tests := map[string]string{
		"NOTHING":                    "ERR unknown command 'NOTHING'",
		"NO\x1bTHING\xff":            `ERR unknown command 'NO\x1bTHING\xff'`,
		long:                         "ERR unknown command '" + long[:64] + "'",
		"LOCK.ACQUIRE":               arity,
		"LOCK.ACQUIRE job one":       arity,
		"LOCK.ACQUIRE job one x":     number,
		"LOCK.ACQUIRE job one 1.5":   number,
		`LOCK.ACQUIRE job one ""`:    number,
		"LOCK.ACQUIRE job one +5000": number,
		"LOCK.ACQUIRE job one 99999999999999999999": number,
		"LOCK.ACQUIRE job one -5":                   "ERR ttl_ms must be between 10 and 600000, got -5",
		"LOCK.ACQUIRE job one 0":                    "ERR ttl_ms must be between 10 and 600000, got 0",
		"LOCK.ACQUIRE job one 600001":               "ERR ttl_ms must be between 10 and 600000, got 600001: shorten it, or restart the gateway with a greater --max-ttl",
		"LOCK.ACQUIRE job one 9223372036854775807":  "ERR ttl_ms must be between 10 and 600000, got 9223372036854775807",
		`LOCK.ACQUIRE "" one 1000`:                  "ERR name is empty",
		`LOCK.ACQUIRE job "" 1000`:                  "ERR owner is empty",
		"LOCK.ACQUIRE " + long + " one 1000":        "ERR name must be at most 512 bytes long, got 1048576",
		"LOCK.ACQUIRE job " + long + " 1000":        "ERR owner must be at most 65536 bytes long, got 1048576",
		"LOCK.ACQUIRE redlock:meta one 1000":        "ERR names that begin with 'redlock:' are reserved: choose another name",
		"LOCK.ACQUIRE job one 1000 SOON":            syntax,
		"LOCK.ACQUIRE job one 1000 TOKEN TOKEN":     syntax,
		"LOCK.ACQUIRE job one 1000 WAIT":            syntax,
		"LOCK.ACQUIRE job one 1000 WAIT soon":       number,
		"LOCK.ACQUIRE job one 1000 WAIT -1":         "ERR WAIT must be between 0 and 3600000, got -1",
		"LOCK.ACQUIRE job one 1000 " + long:         syntax,
		"LOCK.EXTEND job one 1000 x":                syntax,
		"LOCK.RELEASE job":                          arity,
		"LOCK.STATUS redlock:x":                     "ERR names that begin with 'redlock:' are reserved: choose another name",
		"CACHE.LOCK k 5000 -1":                      "ERR wait_ms must be between 0 and 3600000, got -1",
		"CACHE.LOCK k 5000 0 SOON":                  syntax,
		"CACHE.LOCK " + long + " 5000 0":            "ERR key must be at most 448 bytes long, got 1048576",
		"CACHE.LOCK }k 5000 0":                      "ERR a cache key must not begin with '}': choose another key",
		"CACHE.SET k v 0":                           "ERR ttl_ms must be between 1 and 315360000000, got 0",
		"CACHE.SET k v 1000 TOKEN":                  syntax,
		"CACHE.SET k v 1000 TOKEN 0":                "ERR token must be between 1 and 9007199254740991, got 0",
		"CACHE.SET k v 1000 FENCE 1":                syntax,
		"CACHE.GET":                                 arity,
		"TASK.CONSUME g c s 0 0":                    "ERR count must be between 1 and 1000, got 0",
		"TASK.CONSUME g c s 1 -1":                   "ERR block_ms must be between 0 and 3600000, got -1",
		`TASK.PUBLISH "" p`:                         "ERR stream is empty",
		"TASK.RETRY s 1-1 p -1 r d 3":               "ERR retry_count must be between 0 and 2147483646, got -1",
		"TASK.RETRY s 1-1 p 0 r d":                  arity,
		"TASK.FINISH s g 1-1 c 0":                   "ERR deliveries must be between 1 and 9223372036854775807, got 0",
		"TASK.FAIL s g 1-1 c 1 r d 3 BECAUSE x":     syntax,
		"HELLO 4":                                   "NOPROTO unsupported protocol version",
		"HELLO three":                               "ERR Protocol version is not an integer or out of range",
		"HELLO 3 AUTH user":                         syntax,
		"HELLO 3 SECRET user":                       "ERR Syntax error in HELLO",
		`HELLO 3 SETNAME a\x20b`:                    "ERR Client names cannot contain spaces, newlines or special characters.",
		"AUTH a b c":                                arity,
		"SELECT 2":                                  "ERR DB index is out of range: use database 0, or database 1 for a lock library",
		"SELECT x":                                  number,
		"CLIENT KILL":                               "ERR unknown subcommand 'KILL'. Try COMMAND DOCS CLIENT.",
		"CLIENT SETNAME":                            "ERR wrong number of arguments for 'client|setname' command",
		"MODULE LOAD x":                             "ERR unknown subcommand 'LOAD'. Try COMMAND DOCS MODULE.",
		"COMMAND GETKEYS x":                         "ERR unknown subcommand 'GETKEYS'. Try COMMAND DOCS COMMAND.",
		"PING a b":                                  arity,
		"XLEN":                                      arity,
	}
	l := newFleet(t).gateway().dial()
	for line, want := range tests {
		args := split(line)
		l.send(bulk(args...))
		if got, want := l.read(), "-"+strings.ReplaceAll(want, "'%'", "'"+strings.ToLower(args[0])+"'"); got != want {
			t.Errorf("%.60s: got %q, want %q", line, got, want)
		}
	}
	for _, line := range []string{"AUTH a hunter2 b", "HELLO 3 AUTH hunter2", "HELLO hunter2", "HELLO 3 hunter2", "HELLO 3 AUTH a hunter2 hunter2"} {
		l.send(line + "\r\n")
		if got := l.read(); got[0] != '-' || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %q, want an error without the password", line, got)
		}
	}
}
