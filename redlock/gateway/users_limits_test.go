package gateway_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

func TestParseUsers_ErrorsStayShort(t *testing.T) {
	for want, file := range map[string]string{
		"larger than 16 MiB":    strings.Repeat("x", safetext.MaxFile+1),
		"line 1: expected":      strings.Repeat("x\n", 100_000),
		"is not a bcrypt hash:": strings.Repeat("x", 10_000) + " hash *",
	} {
		if _, err := gateway.ParseUsers(strings.NewReader(file)); err == nil || len(err.Error()) > 2000 || !strings.Contains(err.Error(), want) {
			t.Errorf("got %.3000v, want a short error with %q", err, want)
		}
	}
}
