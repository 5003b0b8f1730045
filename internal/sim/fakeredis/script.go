package fakeredis

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// A script is a Lua script in the server's cache.
type script struct {
	// name is what stands before ".lua" in the first line, or "eval".
	name string
	sha  string
	code *lua.FunctionProto
}

// load adds a script to the cache. The command fails if it is no valid script.
func (s *Server) load(source string) script {
	code, err := compile(source)
	if err != nil {
		panic(Fault("ERR Error compiling script (new function): " + err.Error())) // as require does
	}
	loaded := script{name: "eval", sha: digest(source), code: code}
	first, _, _ := strings.Cut(source, "\n")
	if title, _, named := strings.Cut(first, ".lua"); named {
		loaded.name = strings.TrimPrefix(title, "-- ")
	}
	s.scripts[loaded.sha] = loaded
	return loaded
}

func eval(e *execution) Reply { return newCall(e).run(e.server.load(e.args[1])) }

func evalSHA(e *execution) Reply {
	c := newCall(e)
	known, found := e.server.scripts[strings.ToLower(e.args[1])]
	require(found, "NOSCRIPT No matching script. Please use EVAL.")
	return c.run(known)
}

// scriptCommand is SCRIPT.
func scriptCommand(e *execution) Reply {
	switch strings.ToLower(e.args[1]) {
	case "flush":
		clear(e.server.scripts)
		return ok
	case "load":
		require(len(e.args) == 3, wrongNumber("script|load"))
		return Bulk(e.server.load(e.args[2]).sha)
	}
	return unknownSubcommand(e)
}
