package explain

import (
	"context"
	"regexp"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
)

// A guardError is a failed call of guard.lua, or a failed confirmation on a replicated group.
type guardError struct {
	err error
	// advice says how to fix the failure. If it is empty, the general advice for err applies.
	advice  string
	ofGroup bool
	// unsupported is true if the restart guard cannot work on the server until an operator changes something.
	unsupported bool
}

// scriptTrace matches what servers add before and after an error to say where in a script it occurred.
var scriptTrace = regexp.MustCompile(`Error (running|compiling) script.*?: ?\d+: | stack traceback:.*| script: \w+, on @user_script:\d+\.`)

func (e *guardError) Error() string {
	switch {
	case e.ofGroup:
		return "replicated group: " + scriptTrace.ReplaceAllString(e.err.Error(), "")
	case e.unsupported:
		return "the restart guard cannot run: " + scriptTrace.ReplaceAllString(e.err.Error(), "")
	}
	// Any other error, such as NOAUTH or LOADING, would have hit whichever command came first.
	return e.err.Error()
}

func (e *guardError) Unwrap() error { return e.err }

func (e *guardError) Is(target error) bool {
	return e.unsupported && target == quorum.ErrGuardUnsupported
}

// The permissions that the guard needs.
const (
	scriptRights = "+eval +evalsha"
	infoRights   = "+info"
	metaRights   = "+hmget +hset +hdel on redlock:* (~redlock:*)"
)

const withoutGuard = ", or disable the guard with redlock.WithGuard(redlock.GuardOff), which is safe in tests"

// needsInfo is the advice if scripts cannot get the server's run_id and uptime from INFO.
const needsInfo = "use a server that provides the command INFO to scripts as Redis does" + withoutGuard

// needsHashes is the advice if scripts cannot use the commands with which the guard stores its state.
const needsHashes = "use a server that provides the commands HMGET, HSET and HDEL to scripts" + withoutGuard

// unsupportedGuard returns the error for a server on which the restart guard cannot work.
func unsupportedGuard(err error, advice string) *guardError {
	return &guardError{err: err, advice: advice, unsupported: true}
}

// grant returns the advice for a Redis user that lacks the given permissions for the restart guard.
func grant(rights string) string { return "grant the user " + rights + withoutGuard }

// lacksInfo reports whether the text of an error says that INFO lacks a field or a section.
func lacksInfo(text string) bool {
	return strings.Contains(text, infoIncomplete) || strings.Contains(text, infoServerMissing) ||
		strings.Contains(text, infoReplicationMissing)
}

// GuardCall wraps an error of guard.lua, and adds advice if the error reveals the cause.
func GuardCall(err error) error { return guardCall(err) }

func guardCall(err error) *guardError {
	err = Presentable(err)
	switch text := err.Error(); {
	case Classify(err).Code == "NOPERM":
		return unsupportedGuard(err, grant(scriptRights+" +time "+infoRights+" "+metaRights))
	case strings.Contains(text, unknownInScript), lacksInfo(text):
		return unsupportedGuard(err, needsInfo)
	}
	return &guardError{err: err}
}

// GuardHandshake is like GuardCall, but also sends commands on cn to find out which permission or command is missing.
// key is the key of guard.lua.
func GuardHandshake(ctx context.Context, cn *redis.Conn, key string, err error) error {
	e := guardCall(err)
	switch text := e.err.Error(); {
	case Classify(e.err).Code == "NOPERM":
		return explainDenial(ctx, cn, e.err)
	case lacksInfo(text):
		return e
	case strings.Contains(text, unknownInScript), isUnexplained(e.err):
		if refusesInfo(ctx, cn, key) {
			return unsupportedGuard(e.err, needsInfo)
		}
		if strings.Contains(text, unknownInScript) && cn.Time(ctx).Err() == nil { // guard.lua calls no other commands
			return unsupportedGuard(e.err, needsHashes)
		}
	}
	return &guardError{err: e.err}
}

// explainDenial names the permission for lack of which guard.lua has failed with err.
func explainDenial(ctx context.Context, cn *redis.Conn, err error) error {
	if strings.Contains(err.Error(), "'eval") {
		return &guardError{err: err, advice: "grant the user " + scriptRights + ": no mode works without scripts"}
	}
	denied := func(err error) bool { return err != nil && Classify(err).Code == "NOPERM" }
	if denied(cn.Time(ctx).Err()) {
		return &guardError{err: err, advice: "grant the user +time: no mode works without it"}
	}
	if denied(cn.Info(ctx, "server").Err()) {
		return unsupportedGuard(err, grant(infoRights))
	}
	return unsupportedGuard(err, grant(metaRights))
}

// isUnexplained reports whether err is an error reply that has no specific code, and that no rule matches.
func isUnexplained(err error) bool {
	d := Classify(err)
	return FromServer(err) && (d == Diagnosis{Code: "ERR"} || d == Diagnosis{})
}

// refusesInfo reports whether the server runs scripts, but not one that calls INFO. Servers and proxies word that refusal in
// many ways, so it is found by trying. The first script tells it from an outage behind a proxy, in which all scripts fail.
func refusesInfo(ctx context.Context, cn *redis.Conn, key string) bool {
	if cn.Eval(ctx, "return 1", []string{key}).Err() != nil {
		return false
	}
	err := cn.Eval(ctx, "redis.call('INFO', 'server') redis.call('INFO', 'replication') return 1", []string{key}).Err()
	return FromServer(err) && (isUnexplained(err) || Classify(err).Permanent)
}
