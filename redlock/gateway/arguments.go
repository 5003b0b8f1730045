package gateway

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// arguments parses the arguments of a command in order. The first invalid argument determines the error reply, and values
// that are read after it are meaningless. Error replies never quote anything that may be a password.
type arguments struct {
	// rest holds the arguments that have not been read yet.
	rest [][]byte
	// maxTTL and maxWait are the Gateway's upper limits for TTL and wait arguments.
	maxTTL, maxWait time.Duration
	// refusal is the error reply for the first invalid argument, or "" if all arguments so far were valid.
	refusal resp.Error
}

const (
	errSyntax resp.Error = "ERR syntax error"
	errNumber resp.Error = "ERR value is not an integer or out of range"
)

func errArity(command string) resp.Error {
	return resp.Error("ERR wrong number of arguments for '" + command + "' command")
}

// refuse sets the error reply, unless an earlier argument was invalid.
func (a *arguments) refuse(why resp.Error) {
	if a.refusal == "" {
		a.refusal = why
	}
}

func (a *arguments) refusef(format string, args ...any) {
	a.refuse(resp.Error(fmt.Sprintf(format, args...)))
}

// next returns the next argument, or records a syntax error if there is none. Only the value of an optional keyword can be
// missing, because the arity check covers the required arguments.
func (a *arguments) next() []byte {
	if len(a.rest) == 0 {
		a.refuse(errSyntax)
		return nil
	}
	arg := a.rest[0]
	a.rest = a.rest[1:]
	return arg
}

// integer parses an integer like Redis: digits with an optional minus, and nothing else.
func integer(arg []byte) (n int64, valid bool) {
	if len(arg) == 0 || len(arg) > 20 || arg[0] == '+' {
		return 0, false
	}
	n, err := strconv.ParseInt(string(arg), 10, 64)
	return n, err == nil
}

// number parses an integer in the range from lowest to highest. what names the argument in the error reply.
func (a *arguments) number(what string, arg []byte, lowest, highest int64) int64 {
	n, valid := integer(arg)
	switch {
	case !valid:
		a.refuse(errNumber)
	case n < lowest || n > highest:
		a.refusef("ERR %s must be between %d and %d, got %d", what, lowest, highest, n)
	}
	return n
}

// millis reads a duration that is given in milliseconds.
func (a *arguments) millis(what string, lowest, highest time.Duration) time.Duration {
	return time.Duration(a.number(what, a.next(), lowest.Milliseconds(), highest.Milliseconds())) * time.Millisecond
}

// lockTTL reads the TTL of a lock, or of the right to load a cache value.
func (a *arguments) lockTTL(what string) time.Duration {
	valid := a.refusal == ""
	ttl := a.millis(what, redlock.MinTTL, a.maxTTL)
	if valid && a.refusal != "" && ttl > a.maxTTL {
		a.refusal += ": shorten it, or restart the gateway with a greater --max-ttl"
	}
	return ttl
}

// wait reads how long a blocking command may wait.
func (a *arguments) wait(what string) time.Duration { return a.millis(what, 0, a.maxWait) }

// token reads a fencing token, which must be positive and below 2^53.
func (a *arguments) token() uint64 {
	return uint64(a.number("token", a.next(), 1, 1<<53-1))
}

// text reads an argument that must be from 1 to maxBytes bytes long.
func (a *arguments) text(what string, maxBytes int) string {
	arg := a.next()
	switch {
	case len(arg) == 0:
		a.refusef("ERR %s is empty", what)
	case len(arg) > maxBytes:
		a.refusef("ERR %s must be at most %d bytes long, got %d", what, maxBytes, len(arg))
	default:
		return string(arg)
	}
	return ""
}

// cachePrefix is the prefix of the cache's keys on the data server.
const cachePrefix = "rl:"

// unreserved returns name, and records an error if name has a prefix that locks or the cache use internally. A command that
// could write to such keys would bypass the permissions for LOCK.* and CACHE.*.
func (a *arguments) unreserved(name string) string {
	for _, prefix := range []string{"redlock:", cachePrefix + "{"} {
		if strings.HasPrefix(name, prefix) {
			a.refusef("ERR names that begin with '%s' are reserved: choose another name", prefix)
		}
	}
	return name
}

func (a *arguments) lockName() string { return a.unreserved(a.text("name", redlock.MaxNameBytes)) }

// ownedLock reads two arguments: a lock name and an owner name.
func (a *arguments) ownedLock() locks.OwnedLock {
	return locks.OwnedLock{Name: a.lockName(), Label: locks.LabelOf(a.text("owner", 64<<10))}
}

// permits reads the value of PERMITS: how many owners may hold a lock at once.
func (a *arguments) permits() int { return int(a.number("PERMITS", a.next(), 1, redlock.MaxPermits)) }

// lockMode reads the optional keywords that say how an owner holds a lock: PERMITS or SHARED.
func (a *arguments) lockMode(o *locks.OwnedLock) {
	for word := range a.keywords() {
		switch word {
		case "PERMITS":
			o.Permits = a.permits()
		case "SHARED":
			o.Shared = true
		default:
			a.refuse(errSyntax)
		}
	}
	if o.Shared && o.Permits > 0 {
		a.refuse("ERR SHARED cannot be combined with PERMITS")
	}
}

func (a *arguments) cacheKey() string {
	key := a.text("key", stampede.MaxKeyBytes)
	if strings.HasPrefix(key, "}") {
		a.refuse("ERR a cache key must not begin with '}': choose another key")
	}
	return key
}

// keywords iterates over the optional keywords that follow the required arguments, in upper case. The loop body reads each
// keyword's values. A repeated keyword is a syntax error.
func (a *arguments) keywords() iter.Seq[string] {
	return func(yield func(string) bool) {
		const longest = 16
		var seen []string
		for len(a.rest) > 0 && a.refusal == "" {
			arg := a.next()
			word := strings.ToUpper(string(arg[:min(len(arg), longest)]))
			if len(arg) > longest || slices.Contains(seen, word) {
				a.refuse(errSyntax)
				return
			}
			seen = append(seen, word)
			if !yield(word) {
				return
			}
		}
	}
}

// option parses the rest of a command that has exactly one optional keyword. It calls read if the keyword is present.
func (a *arguments) option(keyword string, read func()) {
	for word := range a.keywords() {
		if word != keyword {
			a.refuse(errSyntax)
			return
		}
		read()
	}
}

// subcommand reads the name of a subcommand and returns it in lower case. counts maps each valid subcommand to the number
// of arguments that it takes, or to -1 for any number.
func (a *arguments) subcommand(command string, counts map[string]int) string {
	const longest = 16
	arg := a.next()
	sub := strings.ToLower(string(arg[:min(len(arg), longest)]))
	count, known := counts[sub]
	switch {
	case !known || len(arg) > longest:
		a.refusef("ERR unknown subcommand %s. Try COMMAND DOCS %s.", quoteArg(arg), strings.ToUpper(command))
	case count >= 0 && count != len(a.rest):
		a.refuse(errArity(command + "|" + sub))
	}
	return sub
}

// quoteArg quotes an argument for an error reply. It truncates the argument and escapes control characters.
func quoteArg(word []byte) string {
	const maxBytes = 64
	text := fmt.Sprintf("%.*q", maxBytes, word)
	return "'" + text[1:len(text)-1] + "'"
}
