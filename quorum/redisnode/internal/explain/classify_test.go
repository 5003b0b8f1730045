package explain

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

func TestClassify_GivesCodeAndPermanenceOfServerErrors(t *testing.T) {
	const (
		sha = "5c8ab2dcfd1a8b2c7f2a9f0f2f4b1d1c0a9e8d7c"
		old = "ERR Error running script (call to f_" + sha + "): @user_script:8: @user_script: 8: "
	)
	tests := map[string]struct {
		reply, code string
		permanent   bool
	}{
		"wrong password, old":  {"ERR invalid password", "ERR", true},
		"needless password":    {"ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?", "ERR", true},
		"needless password, 5": {"ERR Client sent AUTH, but no password is set", "ERR", true},
		"no right in script, 7.0": {
			"ERR ACL failure in script: User lock has no permissions to run the 'set' command script: " + sha + ", on @user_script:21.",
			"NOPERM", true,
		},
		"no right in script, 6":       {old + "The user executing the script can't run this command or subcommand", "NOPERM", true},
		"no right to key, 6":          {old + "The user executing the script can't access at least one of the keys mentioned in the command arguments", "NOPERM", true},
		"no lock, 6":                  {old + "WRONGTYPE Operation against a key holding the wrong kind of value", "WRONGTYPE", true},
		"no lock, 6, dash":            {old + "-WRONGTYPE Operation against a key holding the wrong kind of value", "WRONGTYPE", true},
		"protected mode":              {"DENIED Redis is running in protected mode because protected mode is enabled", "DENIED", true},
		"cluster, elsewhere":          {"MOVED 3999 127.0.0.1:6381", "MOVED", true},
		"cluster, on the move":        {"ASK 3999 127.0.0.1:6381", "ASK", true},
		"cluster, two slots":          {"CROSSSLOT Keys in request don't hash to the same slot", "CROSSSLOT", true},
		"cluster, database":           {"ERR SELECT is not allowed in cluster mode", "ERR", true},
		"unknown command":             {"ERR unknown command 'evalsha', with args beginning with: 'x'", "ERR", true},
		"unknown command, 6":          {"ERR unknown command `EVALSHA`, with args beginning with: `x`", "ERR", true},
		"unknown in script":           {"ERR Unknown Redis command called from script script: " + sha + ", on @user_script:17.", "ERR", true},
		"unknown in script, 6":        {old + "Unknown Redis command called from Lua script", "ERR", true},
		"unknown in a Valkey script":  {"ERR Unknown command called from script script: " + sha + ", on @user_script:17.", "ERR", true},
		"a user where there are none": {"ERR wrong number of arguments for 'auth' command", "ERR", true},
		"cluster down":                {"CLUSTERDOWN Hash slot not served", "CLUSTERDOWN", false},
		"cluster, try again":          {"TRYAGAIN Multiple keys request during rehashing of slot", "TRYAGAIN", false},
		"loading":                     {"LOADING Redis is loading the dataset in memory", "LOADING", false},
		"replica, 6":                  {old + "-READONLY You can't write against a read only replica.", "READONLY", false},
		"no memory, 6":                {old + "-OOM command not allowed when used memory > 'maxmemory'.", "OOM", false},
		"no disk":                     {"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.", "MISCONF", false},
		"no disk, 6":                  {old + "-MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.", "MISCONF", false},
		"no replicas, 6":              {old + "-NOREPLICAS Not enough good replicas to write.", "NOREPLICAS", false},
		"anything else":               {"ERR something", "ERR", false},
		"a code of its own":           {"QUARANTINE until noon", "QUARANTINE", false},
		"no code at all":              {"something", "", false},
		"nothing":                     {"", "", false},
		"a code in the words":         {"something -OOM", "", false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got := Classify(fmt.Errorf("wrapped: %w", wire.ServerError(tc.reply)))
			if alone := Classify(wire.ServerError(tc.reply)); alone.Code != tc.code || alone.Permanent != tc.permanent {
				t.Errorf("classify(%q) = %q, permanent %v; want %q, %v", tc.reply, alone.Code, alone.Permanent, tc.code, tc.permanent)
			}
			if got.Permanent && got.Advice == "" {
				t.Errorf("classify(%q) has no advice, want some for a permanent error", tc.reply)
			}
		})
	}
}

func TestClassify_TreatsOnlyTLSMisconfigurationAsPermanentNetworkError(t *testing.T) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	tests := map[string]struct {
		err       error
		permanent bool
	}{
		"refused":              {refused, false},
		"reset":                {syscall.ECONNRESET, false},
		"cut off":              {io.EOF, false},
		"out of time":          {context.DeadlineExceeded, false},
		"closed":               {redis.ErrClosed, false},
		"pool full":            {redis.ErrPoolTimeout, false},
		"no such host":         {&net.DNSError{Err: "no such host", IsNotFound: true}, false},
		"unknown authority":    {x509.UnknownAuthorityError{}, true},
		"wrong host":           {x509.HostnameError{Certificate: &x509.Certificate{}, Host: "h"}, true},
		"certificate run out":  {x509.CertificateInvalidError{Reason: x509.Expired}, true},
		"not verified":         {&tls.CertificateVerificationError{Err: errors.New("no")}, true},
		"no TLS there":         {tls.RecordHeaderError{Msg: "first record does not look like a TLS handshake"}, true},
		"our certificate":      {&net.OpError{Op: "remote error", Err: tls.AlertError(42)}, true},
		"server's own trouble": {&net.OpError{Op: "remote error", Err: tls.AlertError(80)}, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got := Classify(fmt.Errorf("wrapped: %w", tc.err))
			if got.Code != "" || got.Permanent != tc.permanent || got.Permanent && got.Advice == "" {
				t.Errorf("classify(%v) = %+v; want no code, permanent %v, and advice if so", tc.err, got, tc.permanent)
			}
		})
	}
}

// For an unknown command, Redis echoes the arguments in its error. For AUTH, they include the password.
func TestPresentable_RemovesEchoedPasswordFromServerError(t *testing.T) {
	reply := wire.ServerError("ERR unknown command 'AUTH', with args beginning with: 'alice' 'hunter2' ")
	got := Presentable(fmt.Errorf("failed to authenticate: %w", reply))
	if strings.Contains(got.Error(), "hunter2") || !strings.Contains(got.Error(), "unknown command 'AUTH'") || !FromServer(got) {
		t.Errorf("presentable(%q) = %q", reply, got)
	}
	var deep wire.ServerError
	if errors.As(got, &deep) && strings.Contains(string(deep), "hunter2") {
		t.Errorf("the cause still holds the password: %q", deep)
	}
	for _, other := range []error{io.EOF, wire.ServerError("ERR other")} {
		if got := Presentable(other); !errors.Is(got, other) || got.Error() != other.Error() {
			t.Errorf("presentable(%q) = %q", other, got)
		}
	}
}

// Control characters in a server's error could run terminal escape sequences or forge log lines.
func TestPresentable_EscapesControlCharactersInServerError(t *testing.T) {
	for reply, want := range map[string]string{
		"ERR \x1b[2Jall is well":  `ERR \x1b[2Jall is well`,
		"ERR one\nERROR another":  `ERR one\nERROR another`,
		"ERR \u202eerif on \xff":  `ERR \u202eerif on \xff`,
		"ERR 'größer', \"schön\"": "ERR 'größer', \"schön\"",
	} {
		if got := Presentable(fmt.Errorf("greeting: %w", wire.ServerError(reply))); got.Error() != "greeting: "+want || !FromServer(got) {
			t.Errorf("%q is shown as %s, want %s", reply, got, want)
		}
	}
}

func TestDeniesKey_TellsKeysFromCommands(t *testing.T) {
	const script6 = "ERR Error running script (call to f_0): @user_script:8: @user_script: 8: The user executing the script "
	for reply, want := range map[string]bool{
		"NOPERM this user has no permissions to access one of the keys used as arguments":    true,
		"NOPERM No permissions to access a key":                                              true,
		"NOPERM User lock has no permissions to access the 'job' key":                        true,
		"ERR ACL failure in script: No permissions to access a key":                          true,
		script6 + "can't access at least one of the keys mentioned in the command arguments": true,
		"NOPERM this user has no permissions to run the 'evalsha' command or its subcommand": false,
		"ERR ACL failure in script: User lock has no permissions to run the 'set' command":   false,
		script6 + "can't run this command or subcommand":                                     false,
	} {
		if key, every := DeniesKey(reply), RejectsEveryLock(reply); key != want || every == want {
			t.Errorf("%q: DeniesKey = %t and rejectsEveryLock = %t, want %t and %t", reply, key, every, want, !want)
		}
	}
}
