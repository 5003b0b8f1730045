package fence

import (
	_ "embed" // the scripts
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"
)

var (
	//go:embed fence.lua
	fenceLua string
	//go:embed fenced.lua
	fencedLua string
)

// Lua returns the Lua code of the guard, for your own scripts in any language. Put it before the script. It defines one
// local function:
//
//	local stale = fence(key, token, keep)
//	if stale then return stale end
//
// key is the guard key ([Redis.Key]), which must be among the script's KEYS. token is the token as decimal text. keep
// is the time in milliseconds after which the guard key expires, or '0' for never. Call the function before the script
// reads or writes. It returns nil or an error reply. The text of the error begins with STALETOKEN, followed by the
// newest token, or with BADTOKEN. [FromRedis] converts these to a [*StaleError] and an [ErrBadToken].
func Lua() string { return fenceLua }

// A Script is a Lua script that runs only if the token of its caller is admitted. Run it with [Redis.Run].
type Script struct{ guarded *redis.Script }

// NewScript returns a script that checks the token before it runs body. The body gets the keys and arguments passed to
// [Redis.Run] as KEYS and ARGV, and may return anything. It must not begin with a #! line, which Redis accepts only as
// the first line of a script.
func NewScript(body string) (*Script, error) {
	switch {
	case strings.TrimSpace(body) == "":
		return nil, errors.New("fence: the script's body is empty")
	case strings.HasPrefix(body, "#!"):
		return nil, fmt.Errorf("fence: the script's body begins with %.20q: leave out the #! line", body)
	}
	return newScript(body), nil
}

func newScript(body string) *Script {
	return &Script{guarded: redis.NewScript(fenceLua + fencedLua + body)}
}

// FromRedis converts an error reply of the guard to a [*StaleError] or an [ErrBadToken]. It returns any other error,
// and nil, unchanged.
func FromRedis(resource string, token uint64, err error) error {
	if text, ok := replyAfter(err, "STALETOKEN "); ok {
		newest, parseErr := ParseToken(text)
		if parseErr != nil {
			return errors.Join(err, parseErr)
		}
		return &StaleError{Resource: strings.Clone(resource), Token: token, Newest: newest}
	}
	if text, ok := replyAfter(err, "BADTOKEN "); ok {
		return fmt.Errorf("%w: %q with %d: %s", ErrBadToken, resource, token, text)
	}
	return err
}

// replyAfter returns the text after the code in a server's error reply, if err is one with that code.
func replyAfter(err error, code string) (text string, found bool) {
	if reply, ok := errors.AsType[redis.Error](err); ok {
		return strings.CutPrefix(reply.Error(), code)
	}
	return "", false
}
