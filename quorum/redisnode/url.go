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

// splitURL checks the syntax of a URL, and finds its scheme. The field Scheme of u lacks the suffix of s.
func splitURL(rawURL string) (u *url.URL, s scheme, err error) {
	rawURL = strings.Trim(rawURL, trimmedAroundURL)
	if rawURL == "" {
		return nil, s, errEmpty
	}
	if isAddress(rawURL) {
		rawURL = "redis://" + rawURL
	}
	name, rest, found := strings.Cut(rawURL, "://")
	if !found {
		name = ""
	}
	if s, err = findScheme(strings.ToLower(name)); err != nil {
		return nil, s, err
	}
	if i := strings.IndexAny(rest, "/?#"); i >= 0 && strings.Contains(rest[i:], "@") {
		return nil, s, errAt
	}
	if u, err = url.Parse(rawURL); err != nil {
		return nil, s, errSyntax // err is dropped because it quotes the URL, including the password
	}
	u.Scheme = strings.TrimSuffix(u.Scheme, s.suffix)
	return u, s, nil
}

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
