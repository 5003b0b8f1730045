package script_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/script"
)

const release = `
-- deletes the key if it has the value
local value, left = redis.call('GET', KEYS[1]), 10
if value == ARGV[1] then
	return redis.call("del", KEYS[1])
end
return {err = 'another value', value = value}`

func TestNormal_IgnoresFormattingAndLocalNames(t *testing.T) {
	for name, other := range map[string]string{
		"without comments":         strings.Replace(release, "-- deletes the key if it has the value", "", 1),
		"with a long comment":      strings.Replace(release, "return", "--[==[ and\nnow ]] ]==] return", 1),
		"on one line":              strings.Join(strings.Fields(strings.Replace(release, "-- deletes the key if it has the value", "", 1)), " "),
		"with other quotes":        strings.ReplaceAll(release, "'", `"`),
		"with a lowercase command": strings.Replace(release, "GET", "get", 1),
		"with renamed variables":   strings.NewReplacer("local value", "local v", "if value", "if v", "value = value", "value = v").Replace(release),
	} {
		if script.Normal(other) != script.Normal(release) {
			t.Errorf("%s: got a different normal form:\n%s\nwant:\n%s", name, script.Normal(other), script.Normal(release))
		}
	}
}

func TestSum_ChangesWithScriptBehavior(t *testing.T) {
	for name, change := range map[string][2]string{
		"another number":             {"10", "100"},
		"another operator":           {"==", "~="},
		"another key":                {`"del", KEYS[1]`, `"del", KEYS[2]`},
		"another command":            {"GET", "TTL"},
		"another string":             {"another value", "Another value"},
		"another field":              {"{err", "{ok"},
		"another local variable":     {"if value", "if left"},
		"a global variable":          {"if value", "if values"},
		"a string instead of a name": {"if value", "if 'value'"},
		"an unterminated comment":    {"return", "--[[ return"},
		"an unterminated string":     {"another value'", "another value"},
	} {
		other := strings.Replace(release, change[0], change[1], 1)
		if other == release || script.Sum(other) == script.Sum(release) {
			t.Errorf("%s: the fingerprint did not change", name)
		}
	}
}

// Only the names of local variables may be normalized. Globals such as redis, table fields and literals are significant.
func TestNormal_KeepsGlobalsFieldsAndLiterals(t *testing.T) {
	for _, pair := range [][2]string{
		{"do local redis = 1 end return redis", "do local x = 1 end return x"},
		{"local ok = 1 return {ok = ok}", "local err = 1 return {err = err}"},
		{"local a = 1 return t.a", "local b = 1 return t.b"},
		{"local a, b = 1, 2 return a", "local a, b = 1, 2 return b"},
		{"return a", "return b"},
		{"return '\\'", "return '\\''"},
		{"return [[a]]", "return 'a'"},
		{"return 1 .. 2", "return 1. .2"},
	} {
		if script.Normal(pair[0]) == script.Normal(pair[1]) {
			t.Errorf("%q and %q have the same normal form %s, want different ones", pair[0], pair[1], script.Normal(pair[0]))
		}
	}
}

// FuzzNormal checks that reformatting a script keeps its fingerprint, and that changing a constant, an operator or a key
// changes the fingerprint.
func FuzzNormal(f *testing.F) {
	f.Add(uint64(1), release)
	f.Add(uint64(2), "local a = '\\")
	f.Add(uint64(3), "--[[")
	f.Add(uint64(4), "function f(...) for i, v in f{...} do local function g(a) return a end end end [==[")
	f.Fuzz(func(t *testing.T, seed uint64, text string) {
		_ = script.Normal(text) // must not panic on any text
		random := rand.New(rand.NewPCG(seed, 0))
		written := func(constant int, operator string, key int, styled bool) string {
			gap, quote, name, remark := " ", "'", "v", ""
			if styled {
				gap = []string{"\n", "\t ", "  ", " \r\n"}[random.IntN(4)]
				quote = []string{"'", `"`}[random.IntN(2)]
				name = fmt.Sprintf("%c%d", 'a'+rune(random.IntN(26)), random.IntN(100))
				remark = []string{"", "-- a remark\n", "--[[ another\n one ]]"}[random.IntN(3)]
			}
			return strings.NewReplacer(" ", gap, "'", quote, "NAME", name, "REMARK", remark).Replace(fmt.Sprintf(
				"REMARK local NAME = redis.call('get', KEYS[%d]) REMARK if NAME %s ARGV[1] then return %d end return NAME", key, operator, constant))
		}
		constant, key := random.IntN(1000), 1+random.IntN(9)
		same := script.Sum(written(constant, "==", key, false))
		if other := written(constant, "==", key, true); script.Sum(other) != same {
			t.Errorf("reformatting changed the fingerprint: %q", other)
		}
		for _, other := range []string{
			written(constant+1, "==", key, true), written(constant, "~=", key, true), written(constant, "==", key+1, true),
		} {
			if script.Sum(other) == same {
				t.Errorf("a script with different behavior has the same fingerprint: %q", other)
			}
		}
	})
}
