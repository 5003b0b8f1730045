package notice

import (
	"errors"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// A DataNode holds package-specific advice for errors of the Redis server on which a package, such as the cache or the task
// queue, stores its data. Remedy adds the advice that is the same for all packages.
type DataNode struct {
	// Rights is the advice for a Redis user that lacks a permission.
	Rights string
	// Memory is the advice for a server that is out of memory.
	Memory string
}

// Remedy returns advice on how to fix a failed command. It searches the whole error text, because in errors from scripts
// the error code is not always at the start.
func (n DataNode) Remedy(err error) string {
	for _, r := range []struct{ words, remedy string }{
		{"NOAUTH", "set the password in the options of the Redis client"},
		{"WRONGPASS", "correct the user name and password in the options of the Redis client"},
		{"invalid password", "correct the password in the options of the Redis client"},
		{"WRONGTYPE", "another program uses the key, so set another prefix (WithPrefix)"},
		{"OOM ", n.Memory},
	} {
		if strings.Contains(err.Error(), r.words) {
			return r.remedy
		}
	}
	if IsDenied(err) {
		return n.Rights
	}
	if errors.Is(err, redis.ErrClosed) {
		return "the Redis client is closed, so close it only after everything that uses it"
	}
	if errors.Is(err, redis.ErrPoolTimeout) {
		return "all connections of the Redis client are in use, so set a larger PoolSize"
	}
	return "check that Redis is running, and check the client's address and TLS settings"
}

// IsDenied reports whether err means that the Redis user lacks the permission for a command or for its keys.
func IsDenied(err error) bool {
	return err != nil && slices.ContainsFunc([]string{"NOPERM", "ACL failure in script", "executing the script can't"}, func(words string) bool {
		return strings.Contains(err.Error(), words)
	})
}

// WithoutEcho returns the text of err without the command arguments that Redis echoes in an "unknown command" error. The
// arguments of AUTH and HELLO contain a password.
func WithoutEcho(err error) string {
	text, _, _ := strings.Cut(err.Error(), ", with args beginning with")
	return text
}
