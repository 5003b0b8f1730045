package gateway

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/script"
)

// A compatScript describes a recognized script of a lock library. The gateway never executes Lua from clients; it performs
// the equivalent operation on a majority of the nodes.
type compatScript struct {
	// name consists of the library's name and the script's purpose.
	name string
	// requires is the command whose permission a user needs to run the script.
	requires string
	// args describes the script's arguments (ARGV), one word each:
	//
	//	value    the owner's value
	//	ttl      a TTL in milliseconds
	//	seconds  a TTL in seconds
	//	keep     "0" adds the TTL to the remaining time, anything else replaces the remaining time
	//	take     "yes" lets the script acquire a free lock
	//	name     the lock's name once more; the script uses this argument instead of its key
	//	-        ignored
	args string
	do   scriptAction
}

// run checks the client's permission, parses the script's arguments, and performs the script's action.
func (s *compatScript) run(c *conn, names []string, args [][]byte) (resp.Value, error) {
	if refusal, ok := c.mayRun(s.requires); !ok {
		return nil, refusal
	}
	r, refusal := s.parse(names, args, c.g.maxTTL)
	if refusal != "" {
		return nil, refusal
	}
	return r.perform(c, s.do)
}

// parse reads the script's arguments. If they are invalid, refusal is the error reply.
func (s *compatScript) parse(names []string, args [][]byte, maxTTL time.Duration) (r scriptRequest, refusal resp.Error) {
	a, kinds := arguments{rest: args, maxTTL: maxTTL}, strings.Fields(s.args)
	if len(names) == 0 || len(args) != len(kinds) {
		a.refusef("ERR this script is for locks with %d arguments, and got %d names and %d arguments", len(kinds), len(names), len(args))
		return r, a.refusal
	}
	r.names = names
	remedy := cmp.Or(scriptExpiryRemedies[s.name], shortenExpiry)
	for _, kind := range kinds {
		switch kind {
		case "value":
			r.value = string(a.next())
		case "ttl":
			r.ttl = a.expiry(time.Millisecond, remedy)
		case "seconds":
			r.ttl = a.expiry(time.Second, remedy)
		case "keep":
			r.added = string(a.next()) == "0"
		case "take":
			r.mayTake = string(a.next()) == "yes"
		case "name":
			if name := a.next(); len(names) > 1 || string(name) != names[0] { // only keys are checked against the user's patterns
				a.refusef("ERR this script acts on the lock %s, which must be its only key", quoteArg(name))
			}
		default:
			a.next()
		}
	}
	return r, a.refusal
}

// loadedScripts is the script cache for EVALSHA: the recognized scripts that clients have sent, by the SHA-1 of their text.
type loadedScripts struct {
	mu     sync.Mutex
	bySHA1 map[string]*compatScript
}

const (
	// maxScript is the length in bytes of the longest script that the gateway tries to recognize.
	maxScript = 16 << 10
	// maxScripts is the capacity of loadedScripts. A full cache is emptied; clients resend their scripts after NOSCRIPT.
	maxScripts = 1000

	// errNoScript has the exact wording of Redis, because client libraries match on the text.
	errNoScript resp.Error = "NOSCRIPT No matching script. Please use EVAL."
)

// load recognizes a script, caches it for EVALSHA, and returns it with its SHA-1. For an unknown script it returns an error
// reply.
func (l *loadedScripts) load(text []byte) (known *compatScript, sum string, refusal resp.Error) {
	digest := sha1.Sum(text) // Redis identifies scripts by their SHA-1
	sum = hex.EncodeToString(digest[:])
	if known := l.find(sum); known != nil {
		return known, sum, ""
	}
	if len(text) > maxScript {
		return nil, "", resp.Error(fmt.Sprintf("ERR unknown script: no supported lock library has a script of %d bytes", len(text)))
	}
	normalSum := script.Sum(string(text))
	if known = compatScripts[normalSum]; known == nil {
		return nil, "", resp.Error("ERR unknown script: the gateway does not run Lua, and recognizes only the scripts of supported lock libraries. To have this script added, report the library, its version and this fingerprint: " + normalSum)
	}
	l.remember(sum, known)
	return known, sum, ""
}

func (l *loadedScripts) remember(sum string, known *compatScript) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bySHA1 == nil || len(l.bySHA1) >= maxScripts {
		l.bySHA1 = make(map[string]*compatScript)
	}
	l.bySHA1[sum] = known
}

// find returns the cached script with the given SHA-1, or nil.
func (l *loadedScripts) find(sum string) *compatScript {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bySHA1[sum]
}
