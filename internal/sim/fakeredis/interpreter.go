package fakeredis

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// An interpreter runs Lua scripts. A server has one for all of them, and runs one script at a time.
type interpreter struct {
	state *lua.LState
	ok    *lua.LTable // the reply to a successful command such as SET
	call  *call       // the script that is running

	inner []*lua.LState // for the functions in pcall, by depth
	depth int
}

func newInterpreter() *interpreter {
	in := &interpreter{state: lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: 64, RegistrySize: 1 << 10, RegistryGrowStep: 1 << 10, RegistryMaxSize: 1 << 16,
	})}
	l := in.state
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		l.Push(l.NewFunction(open))
		l.Call(0, 0)
	}
	in.ok = statusTable(ok)
	l.SetGlobal("pcall", l.NewFunction(in.protect))
	l.SetGlobal("tonumber", l.NewFunction(toNumber))
	l.SetGlobal("redis", l.SetFuncs(l.NewTable(), map[string]lua.LGFunction{
		"call":    func(l *lua.LState) int { return in.command(l, true) },
		"pcall":   func(l *lua.LState) int { return in.command(l, false) },
		"sha1hex": func(l *lua.LState) int { l.Push(lua.LString(digest(l.CheckString(1)))); return 1 },
		// There are no permissions, so every command is allowed.
		"acl_check_cmd": func(l *lua.LState) int { l.Push(lua.LTrue); return 1 },
	}))
	return in
}

// compiled contains the code of all scripts that any server has loaded, by source. Code is never changed.
var compiled sync.Map

// compile returns the code of a script. The name in error texts is the one that Redis uses.
func compile(source string) (*lua.FunctionProto, error) {
	if known, found := compiled.Load(source); found {
		return known.(*lua.FunctionProto), nil
	}
	if line := findUnsupportedSwap(source); line != "" {
		return nil, fmt.Errorf("the interpreter would assign a variable before it reads it in %q: use two statements", line)
	}
	const name = "user_script"
	chunk, err := parse.Parse(strings.NewReader(source), name)
	if err != nil {
		return nil, err
	}
	code, err := lua.Compile(chunk, name)
	if err == nil {
		compiled.Store(source, code)
	}
	return code, err
}

var (
	assignment = regexp.MustCompile(`(?m)^\s*(\w+(?:, \w+)+) = [^,\n]*,(.*)$`)
	word       = regexp.MustCompile(`\w+`)
)

// findUnsupportedSwap returns a line that the interpreter may execute wrongly: in "a, b = b, a", it changes a before it reads it.
func findUnsupportedSwap(source string) string {
	for _, found := range assignment.FindAllStringSubmatch(source, -1) {
		names, read := strings.Split(found[1], ", "), word.FindAllString(found[2], -1)
		for _, name := range names[:len(names)-1] {
			if slices.Contains(read, name) {
				return strings.TrimSpace(found[0])
			}
		}
	}
	return ""
}

// run runs a script, and returns its reply.
func (in *interpreter) run(c *call) Reply {
	in.call = c
	l := in.state
	l.SetGlobal("KEYS", listTable(l, c.keys, luaString))
	l.SetGlobal("ARGV", listTable(l, c.argv, luaString))
	l.Push(l.NewFunctionFromProto(c.code))
	err := l.PCall(0, 1, nil)
	if raised, is := errors.AsType[*lua.ApiError](err); is {
		return scriptFault(raised.Object, c.sha)
	}
	result := l.Get(-1)
	l.Pop(1)
	return fromLua(result)
}

// scriptFault returns the reply for an error that ended a script.
func scriptFault(raised lua.LValue, sha string) Fault {
	text := "ERR " + raised.String()
	if fault, is := fromLua(raised).(Fault); is {
		text = string(fault)
	}
	return Fault(text + " script: " + sha)
}

// protect implements pcall. The function runs in a state of its own: the interpreter's pcall would, after an error, no
// longer connect the variables of the calling functions with the closures that use them.
func (in *interpreter) protect(l *lua.LState) int {
	if in.depth == len(in.inner) {
		thread, _ := in.state.NewThread()
		in.inner = append(in.inner, thread)
	}
	inner := in.inner[in.depth]
	in.depth++
	for i := range l.GetTop() {
		inner.Push(l.Get(i + 1))
	}
	err := inner.PCall(l.GetTop()-1, lua.MultRet, nil)
	in.depth--
	if raised, is := errors.AsType[*lua.ApiError](err); is {
		l.Push(lua.LFalse)
		l.Push(raised.Object)
		return 2
	}
	l.Push(lua.LTrue)
	n := inner.GetTop()
	for i := range n {
		l.Push(inner.Get(i + 1))
	}
	inner.SetTop(0)
	return n + 1
}

// command implements redis.call and redis.pcall, which return errors in different ways.
func (in *interpreter) command(l *lua.LState, raises bool) int {
	args := make([]string, l.GetTop())
	reply := Reply(Fault("ERR Please specify at least one argument for this redis.call"))
	for i := range args {
		switch arg := l.Get(i + 1).(type) {
		case lua.LString:
			args[i] = string(arg)
		case lua.LNumber:
			args[i] = numberText(float64(arg))
		default:
			l.Error(faultTable("ERR Lua redis lib command arguments must be strings or integers"), 0)
		}
	}
	if len(args) > 0 {
		reply = in.call.do(args, in.call.note)
	}
	if fault, failed := reply.(Fault); failed && raises {
		l.Error(faultTable(fault), 0)
	}
	l.Push(in.toLua(reply))
	return 1
}

// numberText formats a number as Redis does for the arguments of a command.
func numberText(n float64) string {
	switch {
	case n == math.Trunc(n) && math.Abs(n) < 1<<53:
		return strconv.FormatInt(int64(n), 10)
	case math.IsInf(n, 0):
		return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(n, 'g', -1, 64), "+"))
	}
	return strconv.FormatFloat(n, 'g', 17, 64)
}

// toLua converts the reply of a command to what a script gets.
func (in *interpreter) toLua(reply Reply) lua.LValue {
	switch r := reply.(type) {
	case Bulk:
		return lua.LString(r)
	case Integer:
		return lua.LNumber(r)
	case Status:
		if r == ok {
			return in.ok
		}
		return statusTable(r)
	case Fault:
		return faultTable(r)
	case Double:
		return lua.LString(numberText(float64(r)))
	case Array:
		return listTable(in.state, r, in.toLua)
	case pairs:
		return listTable(in.state, r, in.toLua)
	}
	return lua.LFalse // Null
}

func statusTable(s Status) *lua.LTable { return namedTable("ok", string(s)) }
func faultTable(f Fault) *lua.LTable   { return namedTable("err", string(f)) }

func namedTable(name, text string) *lua.LTable {
	table := new(lua.LTable)
	table.Metatable = lua.LNil
	table.RawSetString(name, lua.LString(text))
	return table
}

func listTable[E any](l *lua.LState, list []E, convert func(E) lua.LValue) *lua.LTable {
	table := l.CreateTable(len(list), 0)
	for i, e := range list {
		table.RawSetInt(i+1, convert(e))
	}
	return table
}

func luaString(text string) lua.LValue { return lua.LString(text) }

// fromLua converts what a script returns to its reply. Lists end at the first nil, and numbers lose their fraction.
func fromLua(v lua.LValue) Reply {
	switch v := v.(type) {
	case lua.LString:
		return Bulk(v)
	case lua.LNumber:
		return Integer(v)
	case lua.LBool:
		if v {
			return Integer(1)
		}
	case *lua.LTable:
		if text, is := v.RawGetString("err").(lua.LString); is {
			return Fault(text)
		}
		if text, is := v.RawGetString("ok").(lua.LString); is {
			return Status(text)
		}
		list := make(Array, 0, v.Len())
		for i := 1; v.RawGetInt(i) != lua.LNil; i++ {
			list = append(list, fromLua(v.RawGetInt(i)))
		}
		return list
	}
	return Null{}
}

// toNumber implements tonumber. The interpreter's own does not accept all numbers that Lua does, such as 1e3.
func toNumber(l *lua.LState) int {
	number, isNumber := l.Get(1).(lua.LNumber) // it may be missing: the interpreter's string.match returns nothing instead of nil
	text := strings.TrimSpace(lua.LVAsString(l.Get(1)))
	result := lua.LNil
	if base := l.OptInt(2, 10); base != 10 {
		if n, err := strconv.ParseInt(text, base, 64); err == nil {
			result = lua.LNumber(n)
		}
	} else if isNumber {
		result = number
	} else if n, err := strconv.ParseFloat(text, 64); err == nil || errors.Is(err, strconv.ErrRange) {
		result = lua.LNumber(n)
	}
	l.Push(result)
	return 1
}

// digest returns the SHA1 of text, in the form that Redis uses.
func digest(text string) string {
	sum := sha1.Sum([]byte(text))
	return hex.EncodeToString(sum[:])
}
