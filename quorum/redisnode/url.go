package redisnode

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

var (
	errEmpty  = errors.New("redisnode: URL is empty (is a variable not set?)")
	errScheme = errors.New("redisnode: URL does not start with redis://, rediss://, unix://, redis+sentinel:// or redis+cluster://, and is not host:port")
	errSyntax = errors.New("redisnode: not a valid URL: write special characters of user name and password as %XX")
	errAt     = errors.New("redisnode: URL has an @ after its host: write special characters of user name and password as %XX")
	errGroup  = errors.New("redisnode: URL names a replicated group, but only a single server can be used here")
	errOption = errors.New("redisnode: URL has an unknown or malformed option or database")
)

// ParseURL parses a server's URL in the syntax of [redis.ParseURL]:
//
//	redis://user:password@host:port/db?option=value     rediss:// for TLS
//	unix://user:password@/path/to.sock?db=n
//	host:port                                           short for redis://host:port
//
// Its errors name the broken rule and never contain the password. An @ is allowed only before the host: anywhere else
// it is a sign of a password that was not escaped and has been cut in two.
//
// Blanks, line ends, quotes and byte-order marks around the URL are ignored: settings files and shells leave them there.
//
// ParseURL refuses the URL of a replicated group, which options cannot describe; see [ParseEndpoint].
func ParseURL(rawURL string) (*redis.Options, error) {
	e, err := ParseEndpoint(rawURL)
	switch {
	case err != nil:
		return nil, err
	case e.Group != nil:
		return nil, errGroup
	}
	return e.Options, nil
}

// splitURL checks the syntax of a node's URL. discovery is the part of the scheme after a "+": "sentinel", "cluster" or "".
// The scheme of u lacks that part.
func splitURL(rawURL string) (u *url.URL, discovery string, err error) {
	rawURL = strings.Trim(rawURL, trimmedAroundURL)
	if rawURL == "" {
		return nil, "", errEmpty
	}
	if isAddress(rawURL) {
		rawURL = "redis://" + rawURL
	}
	scheme, rest, ok := strings.Cut(rawURL, "://")
	if !ok || !slices.Contains(schemes, strings.ToLower(scheme)) {
		return nil, "", errScheme
	}
	if i := strings.IndexAny(rest, "/?#"); i >= 0 && strings.Contains(rest[i:], "@") {
		return nil, "", errAt
	}
	if u, err = url.Parse(rawURL); err != nil {
		return nil, "", errSyntax // err is dropped because it quotes the URL, including the password
	}
	u.Scheme, discovery, _ = strings.Cut(u.Scheme, "+")
	return u, discovery, nil
}

var schemes = []string{"redis", "rediss", "unix", "redis+sentinel", "rediss+sentinel", "redis+cluster", "rediss+cluster"}

// trimmedAroundURL holds the characters that are trimmed from both ends of a URL. A valid URL cannot start with these
// characters, and can end with them only in percent-encoded form. Quotes are trimmed even if unpaired, because splitting a
// quoted list at its commas leaves a quote at one end only.
const trimmedAroundURL = " \t\r\n\v\f\u00a0\u200b\ufeff\"'`“”‘’"

// isAddress reports whether s is host:port. A string with an @ never counts as an address, since it may contain a password.
func isAddress(s string) bool {
	_, port, err := net.SplitHostPort(s)
	return err == nil && port != "" && !strings.ContainsAny(s, "@/")
}

// withoutPassword returns err, or a generic error if err contains one of u's passwords in any of the forms that URLs and
// errors use.
func withoutPassword(err error, u *url.URL) error {
	inOptions := u.Query().Get("password")
	if inOptions != "" && strings.Contains(err.Error(), "unexpected option") {
		return errOption // the option may be the rest of a password with an unescaped &
	}
	inUser, _ := u.User.Password()
	for _, password := range []string{inUser, inOptions} {
		forms := []string{password, url.QueryEscape(password), url.PathEscape(password), strings.Trim(strconv.Quote(password), `"`)}
		if password != "" && slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(err.Error(), form) }) {
			return errOption
		}
	}
	return fmt.Errorf("redisnode: URL: %w", err)
}
