package redisnode

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// A diagnosis is what is known about an error.
type diagnosis struct {
	// code is the server's error code, such as "NOPERM".
	code string
	// permanent is true if retrying cannot help until an operator intervenes.
	permanent bool
	// advice says how to fix the error. It is empty if there is nothing to add to the error.
	advice string
}

// rights are the permissions that the server's user needs.
const rights = "+eval +evalsha +time +get +set +pttl +pexpire +del on the lock keys"

// deniedCommand matches the command in the error NOPERM. Servers before version 7 name only the first word of a command.
var deniedCommand = regexp.MustCompile(`^-?NOPERM .* run the '([^']+)' command`)

// deniedKey matches the ways in which Redis 6 and 7 deny access to a key, in a command or inside a script.
var deniedKey = regexp.MustCompile(`(?:[Nn]o permissions to|script can't) access (?:a key|the '.*' key|(?:at least )?one of the keys)`)

// DeniesKey reports whether the text of an error says that the Redis user may not access a key. Unlike a denied command, that
// does not rule out locks with other names.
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
	diagnosis
}

const wrongPassword = "check user name and password: write " + passwordPlace + ", with a user name before the colon if there is one"

const inCluster = "the server is part of a Redis Cluster: use a URL such as redis+cluster://host:port?replicas=1&tag=locks"

// rules are tried in order. The rules that match by text are more specific, so they come first.
var rules = []rule{
	{"The user executing the script can't", diagnosis{"NOPERM", true, "grant the user " + rights}},
	{"ACL failure in script", diagnosis{"NOPERM", true, "grant the user " + rights}},
	{"is not a whole number below 2^53", diagnosis{"ERR", true, "another program has overwritten this key: delete it"}},
	{infoIncomplete, diagnosis{"ERR", true, ""}},
	{infoServerMissing, diagnosis{"ERR", true, ""}},
	{infoReplicationMissing, diagnosis{"ERR", true, ""}},
	{"would reach 2^53", diagnosis{"ERR", true, "another program has raised this fencing counter: use another lock name"}},
	{"unknown command 'sentinel'", diagnosis{"ERR", true, "a Sentinel URL needs the addresses of the Sentinels, not of the primary"}},
	{isASentinel, diagnosis{"ERR", true, "use a URL such as redis+sentinel://host:port?master_name=NAME&replicas=N"}},
	{"cluster support disabled", diagnosis{"ERR", true, "the server is not part of a Cluster: use a redis:// URL without a tag"}},
	{"unknown command", diagnosis{"ERR", true, "a Redis server of version 5 or later with scripting is needed"}},
	{unknownInScript, diagnosis{"ERR", true, "the scripts need TIME, GET, SET, PTTL, PEXPIRE and DEL, and for fencing tokens HMGET and HSET"}},
	{"DB index is out of range", diagnosis{"ERR", true, "raise the server's setting databases, or use another database"}},
	{"SELECT is not allowed in cluster mode", diagnosis{"ERR", true, inCluster}},
	{"without any password configured", diagnosis{"ERR", true, "the server has no password: set one there, or leave it out here"}},
	{"but no password is set", diagnosis{"ERR", true, "the server has no password: set one there, or leave it out here"}},
	{"wrong number of arguments for 'auth' command", diagnosis{"ERR", true, "the server has no users, as Redis before version 6: leave out the user name"}},
	{"invalid password", diagnosis{"ERR", true, wrongPassword}},
	{"invalid username-password pair", diagnosis{"WRONGPASS", true, wrongPassword}},
	{"max number of clients reached", diagnosis{"ERR", false, "raise the server's setting maxclients"}},

	{"", diagnosis{"NOAUTH", true, "put the password in the URL: " + passwordPlace}},
	{"", diagnosis{"WRONGPASS", true, wrongPassword}},
	{"", diagnosis{"NOPERM", true, "grant the user " + rights}},
	{"", diagnosis{"DENIED", true, "the server is in protected mode: set a password on it"}},
	{"", diagnosis{"NOPROTO", true, "use protocol 2"}},
	{"", diagnosis{"WRONGTYPE", true, "the key holds other data: use another lock name, or a namespace"}},
	{"", diagnosis{"MOVED", true, inCluster}},
	{"", diagnosis{"ASK", true, inCluster}},
	{"", diagnosis{"CROSSSLOT", true, inCluster}},
	{"", diagnosis{"CLUSTERDOWN", false, inCluster}},
	{"", diagnosis{"READONLY", false, "the server is a replica: use the address of the primary, or wait for the failover to finish"}},
	{"", diagnosis{"OOM", false, "raise the server's maxmemory"}},
	{"", diagnosis{"MISCONF", false, "the server cannot save to disk: see its log"}},
	{"", diagnosis{"BUSY", false, "a script blocks the server: end it with SCRIPT KILL"}},
}

// classify returns what is known about err. Unknown errors count as temporary.
func classify(err error) diagnosis {
	if _, is := errors.AsType[*quorum.FleetError](err); is {
		return diagnosis{code: "FLEET", permanent: true}
	}
	if d, is := classifyLookup(err); is {
		return d
	}
	if !fromServer(err) {
		return classifyConnection(err)
	}
	guard, ofGuard := errors.AsType[*guardError](err)
	if !ofGuard {
		return classifyReply(err.Error())
	}
	d := classifyReply(guard.err.Error())
	if guard.unsupported {
		d.code, d.permanent = cmp.Or(d.code, "ERR"), true
	}
	return d
}

// classifyReply diagnoses the text of an error reply.
func classifyReply(text string) diagnosis {
	code := serverCode(text)
	for _, r := range rules {
		if r.words != "" && strings.Contains(text, r.words) || r.words == "" && r.code == code {
			return r.diagnosis
		}
	}
	return diagnosis{code: code}
}

// fromServer reports whether err is a server's reply, rather than a failure to get one.
func fromServer(err error) bool {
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

// serverCode returns the error's code, a word in capitals, or "".
func serverCode(text string) string {
	for _, where := range []*regexp.Regexp{codeInScript, codeFirst} {
		if found := where.FindStringSubmatch(text); found != nil {
			return found[1]
		}
	}
	return ""
}

// classifyConnection diagnoses a network or TLS error. If one side does not accept the other's certificate or settings, the
// error is permanent.
func classifyConnection(err error) diagnosis {
	var noTLS tls.RecordHeaderError
	alert := dial.TLSAlert(err)
	advised, isAdvised := errors.AsType[*dial.AdvisedError](err)
	switch {
	case errors.Is(err, dial.ErrSpeaksTLS):
		return diagnosis{permanent: true, advice: "write rediss:// instead of redis://"}
	case errors.As(err, &noTLS):
		return diagnosis{permanent: true, advice: "the server does not speak TLS there: write redis://, or use its TLS port"}
	case rejectsCertificate(alert):
		return diagnosis{permanent: true, advice: "the server requires a client certificate that it trusts: set Certificates in the " +
			"client's TLSConfig, and the authority on the server, or let clients in without (tls-auth-clients no)"}
	case alert != "" && alert != internalAlert || isVerificationError(err):
		return diagnosis{permanent: true, advice: "check the certificates, their authority and the server name on both sides"}
	case isAdvised:
		return diagnosis{advice: advised.Advice}
	}
	return diagnosis{}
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

// presentable makes a server's reply fit for logs and terminals. It removes the arguments from the reply to an unknown
// command, since those of AUTH and HELLO contain a password, and escapes characters that could control a terminal.
func presentable(err error) error {
	if !fromServer(err) {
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
