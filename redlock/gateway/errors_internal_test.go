package gateway

import (
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

type serverError string

func (e serverError) Error() string { return string(e) }
func (serverError) RedisError()     {}

var _ redis.Error = serverError("")

// If the data server rejects the gateway's own credentials or permissions, the gateway's client gets UNAVAILABLE, because
// the client has done nothing wrong. This includes a permission error inside a Lua script, which Redis reports with the
// generic code ERR instead of NOPERM. Other errors are passed on unchanged.
func TestReplyOf_ReportsDataServerAuthErrorsAsUnavailable(t *testing.T) {
	for reply, ours := range map[string]bool{
		"NOAUTH Authentication required.":                                                                  true,
		"NOPERM User data has no permissions to run the 'xadd' command":                                    true,
		"ERR ACL failure in script: User data has no permissions to run the 'set' command script: 5c8ab2d": true,
		"WRONGTYPE Operation against a key holding the wrong kind of value":                                false,
		"ERR value is not an integer or out of range":                                                      false,
	} {
		got := string(replyOf(serverError(reply)))
		if ours != strings.HasPrefix(got, "UNAVAILABLE ") || !ours && got != reply {
			t.Errorf("replyOf(%q) = %q; want UNAVAILABLE instead of the original: %v", reply, got, ours)
		}
	}
}

func TestErrorReply_SuggestsCommandLineFlagInsteadOfGoOption(t *testing.T) {
	got := errorReply("NOQUORUM", errors.New("redlock: disable the guard with redlock.WithGuard(redlock.GuardOff)"))
	if want := "NOQUORUM disable the guard with the gateway's --guard off (GuardOff in Go)"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
