package fakeredis_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A serverPair sends the same commands to the fake and to a real server.
type serverPair struct {
	apart    int  // number of runs in which the replies diverged, as when a key expires earlier on one server
	diverged bool // the replies have diverged; nothing is compared until the next call of begin
	*testing.T
	fake         *fakeredis.Server
	ours, theirs *respConn
	behind       *respConn // a second connection to the real server, for commands that are not compared
	exact        bool      // the real server has the version that the fake imitates
}

func newServerPair(t *testing.T, addr string) *serverPair {
	d := &serverPair{T: t, fake: fakeredis.New(0, clock.Process(), fakeredis.Config{})}
	t.Cleanup(func() { testkit.Must(t, d.fake.Close()) })
	d.ours, d.theirs, d.behind = dial(t, d.fake.Link(0)), dialReal(t, addr), dialReal(t, addr)
	return d
}

func dialReal(t testing.TB, addr string) *respConn {
	t.Helper()
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return newRESPConn(c)
}

// begin deletes all data on both servers, and selects the RESP version.
func (d *serverPair) begin(protocol string) {
	d.Helper()
	d.diverged = false
	d.both([]string{"FLUSHALL"}, []string{"SCRIPT", "FLUSH"}, []string{"HELLO", protocol})
	d.exact = imitated(d.behind.do(d, "HELLO", "3"))
}

// imitated reports whether the reply to HELLO is from a server with the version that the fake imitates.
func imitated(greeting value) bool { return strings.HasPrefix(field(greeting, "version"), "7.0.") }

// sameGreeting compares two replies to HELLO.
func sameGreeting(a, b value) bool {
	for _, name := range []string{"server", "proto", "mode", "role", "modules"} {
		if field(a, name) != field(b, name) {
			return false
		}
	}
	return a.kind == b.kind
}

// field returns the value for a key in a map.
func field(v value, name string) string {
	for i := 0; i+1 < len(v.list); i += 2 {
		if v.list[i].text == name {
			return strings.Trim(v.list[i+1].String(), `$"`)
		}
	}
	return "missing"
}

// both sends a batch to both servers, and requires the same replies.
func (d *serverPair) both(batch ...[]string) {
	d.Helper()
	for _, s := range []*respConn{d.ours, d.theirs} {
		s.send(d, batch...)
	}
	for _, args := range batch {
		ours, errO := d.ours.read()
		theirs, errT := d.theirs.read()
		if errO != nil || errT != nil || !d.alike(args, ours, theirs) {
			d.Fatalf("%.70q = %v (%v), of a real server %v (%v)", args, ours, errO, theirs, errT)
		}
	}
}

// alike records whether the replies differ, and always returns true. A key may expire slightly earlier on one server, so a
// difference only ends the comparison until the next call of begin. The test limits how often that may happen.
func (d *serverPair) alike(args []string, ours, theirs value) bool {
	if !d.diverged && !d.compare(args, ours, theirs) {
		d.Logf("from here on nothing is compared: %.70q = %v, of a real server %v", args, ours, theirs)
		d.diverged = true
		d.apart++
	}
	return true
}

func (d *serverPair) compare(args []string, ours, theirs value) bool {
	if ours.kind == '-' || theirs.kind == '-' {
		return ours.kind == theirs.kind && d.sameError(ours.text, theirs.text)
	}
	switch name := strings.ToUpper(args[0]); {
	case name == "PTTL":
		return near(ours, theirs, 5000)
	case name == "TIME":
		return len(ours.list) == 2 && near(ours.list[0], theirs.list[0], 5) && near(ours.list[1], theirs.list[1], 1e6)
	case name == "HELLO":
		return sameGreeting(ours, theirs)
	case strings.HasPrefix(name, "EVAL") && cacheScripts[args[1]]:
		return sameOfCache(ours, theirs)
	case strings.HasPrefix(name, "EVAL"):
		return d.sameVerdicts(ours, theirs)
	}
	return ours.String() == theirs.String()
}

// sameError compares error texts. If they depend on the version or on Lua, it only compares the error codes.
func (d *serverPair) sameError(ours, theirs string) bool {
	theirs, _, _ = strings.Cut(theirs, ", with args beginning with")
	if !d.exact || strings.Contains(theirs, "user_script") {
		ours, _, _ = strings.Cut(ours, " ")
		theirs, _, _ = strings.Cut(theirs, " ")
	}
	return ours == theirs
}

// near reports whether a and b are equal, or are non-negative numbers of the same type that differ by at most the given
// amount.
func near(a, b value, apart float64) bool {
	x, errX := strconv.ParseFloat(a.text, 64)
	y, errY := strconv.ParseFloat(b.text, 64)
	return a.String() == b.String() ||
		a.kind == b.kind && errX == nil && errY == nil && x >= 0 && y >= 0 && max(x-y, y-x) <= apart
}

// sameVerdicts compares two replies of the batch script. A reply is either a list of the time and the result of each
// operation, or a string with only the time. Both end with the plan.
func (d *serverPair) sameVerdicts(a, b value) bool {
	if a.kind == '$' && b.kind == '$' {
		return len(strings.Fields(a.text)) == 3 && len(strings.Fields(b.text)) == 3
	}
	if a.kind != '*' || b.kind != '*' || len(a.list) != len(b.list) || len(a.list) < 2 ||
		!near(a.list[0], b.list[0], 5) || !near(a.list[1], b.list[1], 1e6) {
		return false
	}
	for i := 2; i < len(a.list); i++ {
		x, y := a.list[i], b.list[i]
		if len(x.list) > 1 && len(y.list) > 1 && fmt.Sprint(x.list[1:]) == fmt.Sprint(y.list[1:]) { // a TTL, and exact details
			x, y = x.list[0], y.list[0]
		}
		if !near(x, y, 5000) && (x.kind != '-' || y.kind != '-' || !d.sameError(x.text, y.text)) {
			return false
		}
	}
	return true
}

// cacheScripts contains the sources of the cache's scripts that were called.
var cacheScripts = make(map[string]bool)

// sameOfCache compares replies of the cache's scripts: a number, or a list that starts with a number and may end with a
// TTL.
func sameOfCache(a, b value) bool {
	if a.kind != '*' || b.kind != '*' || len(a.list) != len(b.list) {
		return a.String() == b.String()
	}
	for i := range a.list {
		exact := i == 0 || a.list[i].kind != ':'
		if exact && a.list[i].String() != b.list[i].String() || !near(a.list[i], b.list[i], 5000) {
			return false
		}
	}
	return true
}

// The fake replies to random commands like a real server.
func TestProveServer_MatchesRedisOnRandomCommands(t *testing.T) {
	seeds, batches := 50, 20
	switch {
	case testkit.FullRun():
		seeds = 1000
	case testing.Short():
		seeds = 10
	}
	addr := quorumtest.RedisServer(t).Addr()
	for _, protocol := range []string{"2", "3"} {
		t.Run("RESP"+protocol, func(t *testing.T) {
			d := newServerPair(t, addr)
			for seed := range seeds {
				d.begin(protocol)
				a := commandGenerator{Rand: rand.New(rand.NewPCG(uint64(seed), 1)), scripts: scripts(t)}
				for range batches {
					d.both(a.batch(20)...)
					d.spoil(a.of("k1", "k2", "k3", "redlock:since:k1", "redlock:waiting", "redlock:token:k1", "redlock:meta"))
				}
			}
			if d.apart > max(1, seeds/4) {
				t.Errorf("the replies diverged in %d of %d runs, more than different expiry times can explain", d.apart, seeds)
			}
			t.Logf("%d commands had the same replies", seeds*batches*20)
		})
	}
}

// spoil stores a list under a key of database 0.
func (d *serverPair) spoil(key string) {
	d.behind.do(d, "DEL", key)
	d.behind.do(d, "RPUSH", key, "item")
	d.fake.Spoil(key)
}

// A commandGenerator generates random commands.
type commandGenerator struct {
	*rand.Rand
	scripts map[string]string
}

func (a commandGenerator) of(words ...string) string { return words[a.IntN(len(words))] }

func (a commandGenerator) key() string {
	if a.IntN(16) == 0 {
		return "redlock:token:k1"
	}
	return a.of("k1", "k2", "k3")
}

func (a commandGenerator) value() string {
	return a.of("mine", "theirs", "", "5", "with\r\nline\x00s", "-7", "9223372036854775807")
}

// ttl returns a random TTL in milliseconds. The possible values are 10 s apart, so that a wrong TTL cannot pass for a
// correct one that has partly elapsed.
func (a commandGenerator) ttl() string { return strconv.Itoa(100_000 + 10_000*a.IntN(1_000_000)) }

// number returns a TTL, or sometimes an invalid value.
func (a commandGenerator) number() string {
	if a.IntN(8) > 0 {
		return a.ttl()
	}
	return a.of("0", "-5", "abc", "1.5", "", " 5", "05", "9223372036854775807", "-9223372036854775808", "99999999999999999999")
}

// some returns each of the words with a probability of 1/n, in random order.
func (a commandGenerator) some(n int, words ...string) []string {
	var list []string
	for _, i := range a.Perm(len(words)) {
		if a.IntN(n) == 0 {
			list = append(list, words[i])
		}
	}
	return list
}

func (a commandGenerator) batch(n int) [][]string {
	list := make([][]string, n)
	for i := range list {
		list[i] = a.command()
	}
	return list
}

// command returns a random command. Half of them run the lock's script.
func (a commandGenerator) command() []string {
	switch a.IntN(8) {
	case 0, 1, 2, 3:
		return a.script()
	case 4:
		return a.cacheScript()
	}
	plain := []func() []string{
		a.set, a.set, a.set, a.pexpire, a.pexpire, a.scriptCommand, a.connection,
		func() []string { return []string{a.of("GET", "get"), a.key()} },
		func() []string { return []string{"PTTL", a.key()} },
		func() []string {
			return []string{"GETRANGE", a.key(), a.of("0", "2", "-3", "x", "50"), a.of("9", "-1", "-9", "1", "")}
		},
		func() []string {
			return append([]string{a.of("DEL", "EXISTS", "MGET"), a.key()}, a.some(2, "k1", "k2", "k3")...)
		},
		func() []string { return append([]string{"TIME"}, a.some(9, "now")...) },
		a.hash, a.hash, a.sortedSet, a.sortedSet,
		a.unusual,
	}
	return plain[a.IntN(len(plain))]()
}

func (a commandGenerator) set() []string {
	args := append([]string{"SET", a.key(), a.value()}, a.some(5, "NX", "GET", "nonsense")...)
	switch a.IntN(4) {
	case 0:
		args = append(args, "px", a.number())
	case 1:
		seconds := strconv.Itoa(100 + 10*a.IntN(1e6))
		args = append(args, "EX", a.of(seconds, seconds, seconds, "0", "-1", "x", "9223372036854775807", "9223372036854775"))
	}
	return append(args, a.some(9, "nx", "PX")...)
}

func (a commandGenerator) pexpire() []string {
	return []string{"PEXPIRE", a.key(), a.number()}
}

func (a commandGenerator) hash() []string {
	key := a.of("hash", "hash", "hash", "k1")
	return [][]string{
		append([]string{"HSET", key, a.of("a", "b", "c"), a.value()}, a.some(3, "d", "e")...),
		append([]string{"HMGET", key, a.of("a", "b", "c")}, a.some(2, "a", "b", "d")...),
		append([]string{"HDEL", key, a.of("a", "b", "c")}, a.some(2, "a", "b", "d")...),
		{"HGETALL", key},
	}[a.IntN(4)]
}

func (a commandGenerator) sortedSet() []string {
	key, score := a.of("ranking", "ranking", "ranking", "k1"), func() string { return a.of("1", "2", "2.5", "-3", "1e3", "x", "inf") }
	return [][]string{
		{"ZADD", key, score(), a.of("a", "b"), score(), a.of("c", "d")},
		{"ZADD", key, score(), a.of("e", "f")},
		append([]string{"ZREM", key, a.of("a", "b")}, a.some(2, "c", "d", "e")...),
		{"ZCARD", key},
		{"ZSCORE", key, a.of("a", "b", "c")},
		{"ZRANGE", key, a.of("0", "1", "-2", "x"), a.of("-1", "2", "0", "-9")},
		{"ZRANGEBYSCORE", key, a.of("-inf", "0", "2", "x"), a.of("inf", "2.5", "1")},
		{"ZRANGEBYSCORE", key, "-inf", "inf", a.of("LIMIT", "limit", "x"), a.of("0", "1", "9", "-1"), a.of("2", "0", "-1", "x")},
	}[a.IntN(8)]
}

// script calls the batch script with some operations.
func (a commandGenerator) script() []string {
	source := a.scripts["batch"]
	args := []string{"EVALSHA", sha(source)}
	switch a.IntN(8) {
	case 0:
		args = []string{"EVAL", source}
	case 1:
		args[1] = strings.ToUpper(args[1])
	}
	ops := make([]operation, a.IntN(5))
	more := []string{}
	for i := range ops {
		ops[i] = a.operation()
		more = append(more, a.more(ops[i].kind)...)
	}
	args = append(append(args, batch(ops...)...),
		a.rarely("3600000", "36000000", "360000000", "0", "x", "1.5", "-1", "9007199254740991", "9007199254740992"),
		a.of("a run that there is not", "")) // votes with an unknown run ID are refused by both
	return append(args, more...)
}

// cacheScript calls one of the cache's scripts. There are few different values and claims, so that they often match.
func (a commandGenerator) cacheScript() []string {
	name := a.of("claim", "claim", "store", "store", "renew", "fail", "put", "invalidate")
	id := a.of("7-one", "8-two", "0-three", "mine")
	blob := "xx" + a.of("\x00\x00\x00\x00\x00\x00\x00\x07", "mark of it", "", "short") + "value"
	all := map[string][]string{
		"claim":      {id, a.of("", "*", blob[2:min(10, len(blob))]), a.ttl(), "channel", "B"},
		"store":      {id, blob, a.of("0", a.ttl()), "channel", "V"},
		"renew":      {id, a.ttl(), a.of(id, id, "mine")},
		"fail":       {id, a.of("0", a.ttl()), "boom", "channel", "F"},
		"put":        {blob, a.ttl(), "channel", "V"},
		"invalidate": {"channel", "X"},
	}
	keys := map[string][]string{"renew": {"k2"}, "fail": {"k2", "k3"}}[name]
	if keys == nil {
		keys = []string{"k1", "k2", "k3"}
	}
	source := a.scripts[name]
	cacheScripts[source] = true
	return slices.Concat([]string{"EVAL", source, strconv.Itoa(len(keys))}, keys, all[name])
}

func (a commandGenerator) operation() operation {
	o := operation{
		kind: a.of("acquire", "acquire", "extend", "heal", "release", "inspect",
			"acquire/w", "acquire/wt", "acquire/n", "acquire/n", "acquire/wn", "acquire/wtn",
			"release/t", "release/wt", "handover", "handover/w", "handover/n", "handover/wn", "raise/n",
			"acquire/g", "heal/g", "acquire/wng", "handover/wng"), key: a.key(),
		value: a.of("mine", "theirs", "other", ""), ttl: a.number(), limit: "0",
	}
	in := func(d time.Duration) string { return strconv.FormatInt(time.Now().Add(d).UnixMicro(), 10) }
	switch kind, _, _ := strings.Cut(o.kind, "/"); kind {
	case "release":
		o.ttl = a.of("0", o.ttl)
	case "acquire", "heal", "handover":
		o.limit = a.of("0", "0", "0", "0", in(-time.Hour), in(time.Hour), in(time.Hour))
		if a.IntN(50) == 0 {
			o.limit = "nonsense"
		}
	}
	return o
}

// more returns the additional arguments of an operation. It keeps the proposed fencing tokens small, so that the result does
// not depend on the server's clock.
func (a commandGenerator) more(word string) (list []string) {
	kind, flags, _ := strings.Cut(word, "/")
	if kind == "handover" {
		list = append(list, a.of("mine", "theirs", "other"))
	}
	if strings.Contains(flags, "w") {
		list = append(list, a.of("w1", "w2"), a.of("0", "5000000", "-5000000", "x"))
	}
	if strings.Contains(flags, "n") && kind != "raise" {
		list = append(list, a.rarely(strconv.Itoa(a.IntN(1e7)), "1700000000000001", "", "x", " 7", "1e3", "-1", "1.5", "9007199254740992"))
	}
	if kind == "raise" {
		list = append(list, a.rarely(strconv.Itoa(a.IntN(1e7)), "1763769600123457", "9007199254740991", "9007199254740992", "x", "0"))
	}
	return list
}

// rarely returns the first word, or one of the others with a probability of 1/8.
func (a commandGenerator) rarely(word string, others ...string) string {
	if a.IntN(8) > 0 {
		return word
	}
	return a.of(others...)
}

func (a commandGenerator) scriptCommand() []string {
	source := a.scripts["batch"]
	return [][]string{
		{"SCRIPT", "FLUSH"},
		{"SCRIPT", "FLUSH", a.of("ASYNC", "sync")},
		{"SCRIPT", "LOAD", source},
		{"EVALSHA", "short", "0"},
		{"EVALSHA", sha(source), a.of("2", "-1", "x"), "k1"},
		{"EVAL", source, a.of("2", "-1", "x"), "k1"},
		{"SCRIPT"},
		{"SCRIPT", a.of("LOAD", "nonsense")},
	}[a.IntN(8)]
}

func (a commandGenerator) connection() []string {
	return [][]string{
		{"PING"},
		{"PING", "hello"},
		{"PING", "hello", "you"},
		{"PUBLISH", "channel", "hello"},
		{"PUBLISH", a.of("channel", "")},
		{"UNSUBSCRIBE"},
		{"UNSUBSCRIBE", "channel"},
		{"CLIENT", "nonsense"},
	}[a.IntN(8)]
}

// unusual returns commands that are invalid, or that delete data or change the protocol.
func (a commandGenerator) unusual() []string {
	return [][]string{
		{a.of("GET", "SET", "PEXPIRE", "PTTL", "DEL", "EVAL", "CLIENT")},
		{a.of("GET", "PTTL", "TIME"), "k1", "k2", "k3"},
		{"NONSENSE", "a", strings.Repeat("b", 100), strings.Repeat("c", 100), "d"},
		{strings.Repeat("long", 50)},
		{"FLUSHALL"},
		{"FLUSHALL", a.of("ASYNC", "SYNC")},
		{"HELLO", a.of("1", "2", "3", "4", "x")},
		{"HELLO", "2", "nonsense", "a"},
	}[a.IntN(8)]
}
