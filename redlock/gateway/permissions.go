package gateway

import (
	"bytes"
	"cmp"
	"path"
	"slices"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// An invocation is a command together with its validated arguments.
type invocation struct {
	cmd  *command
	args [][]byte
}

// checkPermission returns "" if the client may run the command and access all names in it, and the error reply otherwise.
func (c *conn) checkPermission(u invocation) resp.Error {
	if refusal, ok := c.allowed(u.cmd); !ok {
		return refusal
	}
	refusal, _ := c.allowedNames(u.cmd, u.args)
	return refusal
}

// allowed reports whether the client may run cmd. If not, it also returns the error reply.
func (c *conn) allowed(cmd *command) (resp.Error, bool) {
	user := c.user.Load()
	switch {
	case cmd.noAuth || c.authDisabled:
		return "", true
	case user == nil:
		return errNoAuth, false
	case user.allows(cmd):
		return "", true
	}
	return resp.Error("NOPERM User " + user.name + " has no permissions to run the '" + cmd.permission() + "' command"), false
}

// mayRun reports whether the client may run the named command of database 0. If not, it also returns the error reply.
func (c *conn) mayRun(name string) (resp.Error, bool) {
	return c.allowed(c.g.databases[0][name].command)
}

// mayRelease reports whether the client may release locks. Shortening a lock and seeing its owner need the same permission,
// because each is enough to free the lock.
func (c *conn) mayRelease() bool {
	_, may := c.mayRun("lock.release")
	return may
}

// checkRelease returns "" if the client may release the named lock, and the error reply otherwise.
func (c *conn) checkRelease(name string) resp.Error {
	return c.checkPermission(invocation{c.g.databases[0]["lock.release"].command, [][]byte{nil, []byte(name)}})
}

// allowedNames reports whether the client may access all lock, key and stream names in args. If not, it also returns the
// error reply.
func (c *conn) allowedNames(cmd *command, args [][]byte) (resp.Error, bool) {
	user := c.user.Load()
	if c.authDisabled || user != nil && user.names == nil {
		return "", true
	}
	for _, name := range cmd.names(args) {
		if user == nil { // the user was logged out after the command passed conn.allowed
			return errNoAuth, false
		}
		if !user.mayAccess(string(name)) {
			return resp.Error("NOPERM User " + user.name + " has no permissions to access " + quoteArg(name)), false
		}
	}
	return "", true
}

// allows reports whether the user may run cmd. Every user may run the connection commands.
func (u *user) allows(cmd *command) bool {
	return cmd.group == "connection" || cmd.anyUser || slices.ContainsFunc(u.commands, func(pattern string) bool {
		matches, _ := path.Match(pattern, cmd.permission()) // cannot fail: checkPattern has validated the pattern
		return matches
	})
}

// permission returns the name of the command whose permission a user needs in order to run cmd.
func (cmd *command) permission() string { return cmp.Or(cmd.requires, cmd.name) }

// mayAccess reports whether the user may access the lock, key or stream with the given name.
func (u *user) mayAccess(name string) bool {
	return u.names == nil || slices.ContainsFunc(u.names, func(pattern string) bool { return matchGlob(pattern, name) })
}

// sameLogin reports whether a login as u is still valid for other, that is, whether both have the same name and password
// hash.
func (u *user) sameLogin(other *user) bool {
	return other != nil && u.name == other.name && bytes.Equal(u.hash, other.hash)
}
