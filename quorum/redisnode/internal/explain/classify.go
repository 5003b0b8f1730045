package explain

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A Diagnosis is what is known about an error.
type Diagnosis struct {
	// Code is the server's error code, such as "NOPERM".
	Code string
	// Permanent is true if retrying cannot help until an operator intervenes.
	Permanent bool
	// Advice says how to fix the error. It is empty if there is nothing to add to the error.
	Advice string
}

// rights are the permissions that the server's user needs.
const rights = "+eval +evalsha +time +get +set +pttl +pexpire +del on the lock keys"

// deniedCommand matches the command in the error NOPERM. Servers before version 7 name only the first word of a command.
var deniedCommand = regexp.MustCompile(`^-?NOPERM .* run the '([^']+)' command`)

// deniedKey matches the ways in which Redis 6 and 7 deny access to a key, in a command or inside a script.
var deniedKey = regexp.MustCompile(`(?:[Nn]o permissions to|script can't) access (?:a key|the '.*' key|(?:at least )?one of the keys)`)

// DeniesKey reports whether the text of an error says that the Redis user may not access a key.
func DeniesKey(text string) bool { return deniedKey.MatchString(text) }

// passwordPlace shows where the password goes in a server's URL.
const passwordPlace = "redis://:PASSWORD@host:port"

// unknownInScript is part of the error that a script gets for a missing or renamed command. Only this part is common to
// Redis ("Unknown Redis command called from") and Valkey ("Unknown command called from").
const unknownInScript = " command called from"

// These are parts of the errors that a script gets if INFO exists, but lacks a field or a section. The last two are those of
// miniredis.
const (
	infoIncomplete         = "INFO does not report"
	infoServerMissing      = "section (server) is not supported"
	infoReplicationMissing = "section (replication) is not supported"
)

// tokenRights are the permissions that the user needs in addition for fencing tokens.
const tokenRights = "+hmget +hset +get +set on redlock:* (~redlock:*), or do without tokens (WithoutToken)"

// A rule maps an error to a diagnosis. It matches if the error's text contains the field words. A rule with empty words
// matches by error code.
type rule struct {
	words string
	Diagnosis
}

const wrongPassword = "check user name and password: write " + passwordPlace + ", with a user name before the colon if there is one"

const inCluster = "the server is part of a Redis Cluster: use a URL such as redis+cluster://host:port?replicas=1&tag=locks"

// rules are tried in order. The rules that match by text are more specific, so they come first.
var rules = []rule{
	{"The user executing the script can't", Diagnosis{"NOPERM", true, "grant the user " + rights}},
	{"ACL failure in script", Diagnosis{"NOPERM", true, "grant the user " + rights}},
	{"is not a whole number below 2^53", Diagnosis{"ERR", true, "another program has overwritten this key: delete it"}},
	{unguardedReplica, Diagnosis{"REPLICAS", true, "a failover could give a lock two holders: declare the replicas, and turn the guard on"}},
	{infoIncomplete, Diagnosis{"ERR", true, ""}},
	{infoServerMissing, Diagnosis{"ERR", true, ""}},
	{infoReplicationMissing, Diagnosis{"ERR", true, ""}},
	{"would reach 2^53", Diagnosis{"ERR", true, "another program has raised this fencing counter: use another lock name"}},
	{"unknown command 'sentinel'", Diagnosis{"ERR", true, "a Sentinel URL needs the addresses of the Sentinels, not of the primary"}},
	{isASentinel, Diagnosis{"ERR", true, "use a URL such as redis+sentinel://host:port?master_name=NAME&replicas=N"}},
	{"cluster support disabled", Diagnosis{"ERR", true, "the server is not part of a Cluster: use a redis:// URL without a tag"}},
	{"unknown command", Diagnosis{"ERR", true, "a Redis server of version 5 or later with scripting is needed"}},
	{unknownInScript, Diagnosis{"ERR", true, "the scripts need TIME, GET, SET, PTTL, PEXPIRE and DEL, and for fencing tokens HMGET and HSET"}},
	{"DB index is out of range", Diagnosis{"ERR", true, "raise the server's setting databases, or use another database"}},
	{"SELECT is not allowed in cluster mode", Diagnosis{"ERR", true, inCluster}},
	{"without any password configured", Diagnosis{"ERR", true, "the server has no password: set one there, or leave it out here"}},
	{"but no password is set", Diagnosis{"ERR", true, "the server has no password: set one there, or leave it out here"}},
	{"wrong number of arguments for 'auth' command", Diagnosis{"ERR", true, "the server has no users, as Redis before version 6: leave out the user name"}},
	{"invalid password", Diagnosis{"ERR", true, wrongPassword}},
	{"invalid username-password pair", Diagnosis{"WRONGPASS", true, wrongPassword}},
	{"max number of clients reached", Diagnosis{"ERR", false, "raise the server's setting maxclients"}},

	{"", Diagnosis{"NOAUTH", true, "put the password in the URL: " + passwordPlace}},
	{"", Diagnosis{"WRONGPASS", true, wrongPassword}},
	{"", Diagnosis{"NOPERM", true, "grant the user " + rights}},
	{"", Diagnosis{"DENIED", true, "the server is in protected mode: set a password on it"}},
	{"", Diagnosis{"NOPROTO", true, "use protocol 2"}},
	{"", Diagnosis{"WRONGTYPE", true, "the key holds other data: use another lock name, or a namespace"}},
	{"", Diagnosis{"MOVED", true, inCluster}},
	{"", Diagnosis{"ASK", true, inCluster}},
	{"", Diagnosis{"CROSSSLOT", true, inCluster}},
	{"", Diagnosis{"CLUSTERDOWN", false, inCluster}},
	{"", Diagnosis{"READONLY", false, "the server is a replica: use the address of the primary, or wait for the failover to finish"}},
	{"", Diagnosis{"NOREPLICAS", false, "the server has fewer connected replicas than its min-replicas-to-write: restore the missing " +
		"replicas, or lower that setting, which locks do not need"}},
	{"", Diagnosis{"MASTERDOWN", false, "the server is a replica that has lost its primary: use the address of the primary"}},
	{"", Diagnosis{"OOM", false, "raise the server's maxmemory"}},
	{"", Diagnosis{"MISCONF", false, "the server cannot save to disk: see its log"}},
	{"", Diagnosis{"BUSY", false, "a script blocks the server: end it with SCRIPT KILL"}},
}

// Classify returns what is known about err. Unknown errors count as temporary.
func Classify(err error) Diagnosis {
	if _, is := errors.AsType[*quorum.FleetError](err); is {
		return Diagnosis{Code: "FLEET", Permanent: true}
	}
	if d, is := ClassifyLookup(err); is {
		return d
	}
	if !FromServer(err) {
		return classifyConnection(err)
	}
	guard, ofGuard := errors.AsType[*guardError](err)
	if !ofGuard {
		return classifyReply(err.Error())
	}
	d := classifyReply(guard.err.Error())
	if guard.unsupported {
		d.Code, d.Permanent = cmp.Or(d.Code, "ERR"), true
	}
	return d
}

// classifyReply diagnoses the text of an error reply.
func classifyReply(text string) Diagnosis {
	code := Code(text)
	for _, r := range rules {
		if r.words != "" && strings.Contains(text, r.words) || r.words == "" && r.Code == code {
			return r.Diagnosis
		}
	}
	return Diagnosis{Code: code}
}

// FromServer reports whether err is a server's reply, rather than a failure to get one.
func FromServer(err error) bool {
	var reply redis.Error
	return errors.As(err, &reply)
}

var (
	// codeFirst matches the code at the start of an error.
	codeFirst = regexp.MustCompile(`^-?([A-Z]{2,})\b`)
	// codeInScript matches the code of an error inside a script, as servers before version 7 report it: after the
	// position in the script, with or without a dash.
	codeInScript = regexp.MustCompile(`^ERR Error (?:running|compiling) script.*@user_script: ?\d+: -?([A-Z]{2,})\b`)
)

// Code returns the error's code, a word in capitals, or "".
func Code(text string) string {
	for _, where := range []*regexp.Regexp{codeInScript, codeFirst} {
		if found := where.FindStringSubmatch(text); found != nil {
			return found[1]
		}
	}
	return ""
}

// classifyConnection diagnoses a network or TLS error. If one side does not accept the other's certificate or settings, the
// error is permanent.
func classifyConnection(err error) Diagnosis {
	var noTLS tls.RecordHeaderError
	alert := dial.TLSAlert(err)
	advised, isAdvised := errors.AsType[*dial.AdvisedError](err)
	switch {
	case errors.Is(err, dial.ErrSpeaksTLS):
		return Diagnosis{Permanent: true, Advice: "write rediss:// instead of redis://"}
	case errors.As(err, &noTLS):
		return Diagnosis{Permanent: true, Advice: "the server does not speak TLS there: write redis://, or use its TLS port"}
	case rejectsCertificate(alert):
		return Diagnosis{Permanent: true, Advice: "the server requires a client certificate that it trusts: set Certificates in the " +
			"client's TLSConfig, and the authority on the server, or let clients in without (tls-auth-clients no)"}
	case alert != "" && alert != internalAlert || isVerificationError(err):
		return Diagnosis{Permanent: true, Advice: "check the certificates, their authority and the server name on both sides"}
	case isAdvised:
		return Diagnosis{Advice: advised.Advice}
	}
	return Diagnosis{}
}

// isVerificationError reports whether this side does not accept the server's certificate.
func isVerificationError(err error) bool {
	var (
		verification *tls.CertificateVerificationError
		authority    x509.UnknownAuthorityError
		host         x509.HostnameError
		invalid      x509.CertificateInvalidError
	)
	return errors.As(err, &verification) || errors.As(err, &authority) || errors.As(err, &host) || errors.As(err, &invalid)
}

// internalAlert is the TLS alert of a server with an internal problem, which is temporary.
const internalAlert = "tls: internal error"

// rejectsCertificate reports whether a TLS alert means that the client's certificate is missing or was rejected. With TLS
// 1.2, a missing certificate shows only as "handshake failure".
func rejectsCertificate(alert string) bool {
	return strings.Contains(alert, "certificate") || alert == "tls: handshake failure" || alert == "tls: access denied"
}

// Presentable makes a server's reply fit for logs and terminals. It removes the arguments from the reply to an unknown
// command, since those of AUTH and HELLO contain a password, and escapes characters that could control a terminal.
func Presentable(err error) error {
	if !FromServer(err) {
		return err
	}
	text, _, _ := strings.Cut(err.Error(), ", with args beginning with")
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if !utf8.ValidString(text) || strings.ContainsFunc(text, unprintable) {
		quoted := strconv.Quote(text)
		text = quoted[1 : len(quoted)-1]
	}
	if text == err.Error() {
		return err
	}
	if connecting, is := errors.AsType[*dial.TargetError](err); is {
		return &dial.TargetError{Err: wire.ServerError(text), Target: connecting.Target}
	}
	return wire.ServerError(text)
}

// ServerReply returns the error reply inside err, or "".
func ServerReply(err error) string {
	if reply, is := errors.AsType[redis.Error](err); is {
		return reply.Error()
	}
	return ""
}

// wrongServerCodes are the error codes that every request on a connection would get, but that a new connection may avoid:
// the server's DNS name may point to a new primary by now, or the credentials may have changed.
var wrongServerCodes = []string{
	"READONLY", "MASTERDOWN", "REDIRECT", "LOADING", // a replica, or a primary that was just demoted
	"NOREPLICAS", "MISCONF", // a primary that rejects writes, and may have been replaced by a failover
	"MOVED", "ASK", "CLUSTERDOWN",
	"NOAUTH", "WRONGPASS",
}

// IsWrongServer reports whether every request on a connection would get an error with this code, but a new connection may not.
func IsWrongServer(code string) bool { return slices.Contains(wrongServerCodes, code) }

// RejectsEveryLock reports whether an error reply is due to the state of the server, and not to the key of one lock.
func RejectsEveryLock(reply string) bool {
	code := classifyReply(reply).Code
	return refusesWrites(code) || code == "NOPERM" && !DeniesKey(reply)
}

// refusesWrites reports whether an error with this code is the server's refusal of the first write of a script, or of the script.
func refusesWrites(code string) bool { return IsWrongServer(code) || code == "OOM" || code == "BUSY" }

// RanNothing reports whether the error with which a server has answered a whole call of the batch script shows that no operation
// has run. An unknown error shows nothing: it may come from a proxy that has lost the reply, or from a script that was aborted.
func RanNothing(reply string) bool {
	code := classifyReply(reply).Code
	return refusesWrites(code) || code == "NOPERM" || code == "CROSSSLOT"
}

// StoredNothing reports whether the error of one operation that grants a lock shows that its value is not stored. The script deletes
// an exclusive key if a later step fails, unless the user may not run DEL. It does not undo the steps for a reader.
func StoredNothing(op *quorum.Op, reply string) bool {
	code := classifyReply(reply).Code
	return refusesWrites(code) || !op.Shared && (code == "WRONGTYPE" || code == "NOPERM" && DeniesKey(reply))
}
