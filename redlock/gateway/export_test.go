package gateway

import (
	"crypto/sha1"
	"encoding/hex"
	"strings"
)

// MatchGlob is matchGlob for tests.
var MatchGlob = matchGlob

// HoldLogins blocks all password checks for users until resume is called.
func HoldLogins(users *Users) (resume func()) {
	for range cap(users.slots) {
		users.slots <- struct{}{}
	}
	return func() {
		for range cap(users.slots) {
			<-users.slots
		}
	}
}

// InputMemoryIsFree reports whether all the memory for large commands is free.
func InputMemoryIsFree(g *Gateway) bool {
	all := int64(largeArguments * g.cfg.argument)
	free := g.input.TryAcquire(all)
	if free {
		g.input.Release(all)
	}
	return free
}

// PlaceholderScript returns a placeholder text that the gateway recognizes as the named script, so that tests do not need the libraries'
// Lua source.
func PlaceholderScript(g *Gateway, name string) string {
	for _, does := range compatScripts {
		if does.name == name {
			sum := sha1.Sum([]byte(name))
			g.scripts.remember(hex.EncodeToString(sum[:]), does)
			return name
		}
	}
	panic("the table has no script " + name)
}

// A CommandDoc is what the reference shows of a command's entry in the table.
type CommandDoc struct{ Name, Usage, Summary, Permission string }

// CommandDocs returns all commands, by database and name, as in "0 lock.acquire". A command that both databases share is listed
// under database 0 only.
func CommandDocs() map[string]CommandDoc {
	docs := make(map[string]CommandDoc)
	for database, all := range map[string]map[string]*command{"0": commands, "1": compatCommands} {
		for name, cmd := range all {
			permission := "`" + strings.ToUpper(cmd.permission()) + "`"
			switch {
			case database == "1" && cmd == commands[name]:
				continue
			case cmd.noAuth:
				permission = "none, and no login is needed"
			case cmd.countedKeys:
				permission = "that of the `LOCK.*` command that the script corresponds to"
			case cmd.anyUser || cmd.group == "connection":
				permission = "every user"
			}
			docs[database+" "+name] = CommandDoc{name, cmd.usage, cmd.summary, permission}
		}
	}
	return docs
}

// RefusalKinds returns the set of values of the label "kind".
func RefusalKinds() map[string]bool {
	kinds := make(map[string]bool)
	for _, kind := range refusalKinds {
		kinds[kind.name] = true
	}
	return kinds
}

// ScriptArguments returns the description of each known script's arguments, by the script's name; see compatScript.args.
func ScriptArguments() map[string]string {
	arguments := make(map[string]string)
	for _, script := range compatScripts {
		arguments[script.name] = script.args
	}
	return arguments
}
