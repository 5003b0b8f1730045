package gateway

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"runtime"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/bcrypt"

	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// ErrNoUsers means that a users file has only comments and empty lines. [ParseUsers] returns it in a [*ConfigError]. To revoke
// all logins of a running Gateway, pass new(Users) to [Gateway.SetUsers].
var ErrNoUsers = errors.New("the file has no users")

// lineEnds converts the line ends of all systems. Otherwise a comment that ends with a lone CR would hide the lines after it.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// ParseUsers reads a users file. Each line has a user name, a bcrypt hash (from [HashPassword] or htpasswd -B) and the
// allowed commands, such as LOCK.* or cache.get, or * for all commands. Words that start with ~, such as ~jobs:*, are Redis
// glob patterns that restrict the user to matching names of locks, cache keys, streams and keys. A line without such
// patterns allows all names. A login without a user name uses the user "default". Empty lines and lines that start with #
// are ignored.
//
// The file may be UTF-8 or UTF-16, and may be a concatenation of files that each start with a byte-order mark. Errors name
// the line and the broken rule, but never contain a hash. A file of more than 16 MiB is refused, and so is one
// without users; see [ErrNoUsers].
func ParseUsers(r io.Reader) (*Users, error) {
	text, err := safetext.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("gateway: reading the users: %w", err)
	}
	users := &Users{
		byName:   make(map[string]*user),
		slots:    make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		verified: make(map[string][sha256.Size]byte),
	}
	_, _ = rand.Read(users.key[:]) // never returns an error
	var errs []error
	number := 0
	for line := range strings.Lines(lineEnds.Replace(string(PlainText(text)))) {
		if number++; len(errs) == maxInvalidLines {
			break
		}
		fields := strings.Fields(strings.TrimPrefix(line, "\ufeff")) // concatenated files leave byte-order marks at line starts
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		u, err := parseUser(fields)
		if err == nil && users.byName[u.name] != nil {
			err = fmt.Errorf("user %q is listed twice", u.name)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("line %d: %w", number, err))
			continue
		}
		users.byName[u.name] = u
	}
	if len(users.byName) == 0 && len(errs) == 0 {
		errs = append(errs, ErrNoUsers)
	}
	if err := configError(errs...); err != nil {
		return nil, err
	}
	if err := users.makeDummyHash(); err != nil {
		return nil, err
	}
	return users, nil
}

// maxInvalidLines is the number of invalid lines after which ParseUsers gives up.
const maxInvalidLines = 100

// maxCost is the highest bcrypt cost accepted. It bounds the time of one login, which doubles with each cost step and is
// about a second at cost 14.
const maxCost = 14

var (
	startOfHash = regexp.MustCompile(`\$2[a-z]?\$\d\d\$`)
	// wholeHash matches a bcrypt hash that is not truncated.
	wholeHash = regexp.MustCompile(`^\$2[a-z]?\$\d\d\$[./A-Za-z0-9]{53}`)
)

func parseUser(fields []string) (*user, error) {
	if startOfHash.MatchString(fields[0]) || startOfHash.MatchString(strings.Join(fields[min(2, len(fields)):], " ")) {
		return nil, errors.New("the password hash must be the second field: separate the name, the hash and the commands with spaces (htpasswd writes a colon)")
	}
	if len(fields) < 3 {
		return nil, errors.New("expected a user name, a password hash and the allowed commands")
	}
	u := &user{name: fields[0], hash: []byte(fields[1])}
	cost, err := bcrypt.Cost(u.hash)
	switch {
	case spellingProblem(u.name) != "":
		return nil, fmt.Errorf("the name %+q %s", u.name, spellingProblem(u.name))
	case strings.HasSuffix(u.name, ":"):
		return nil, fmt.Errorf("the name %q ends with a colon: replace the colon with a space", u.name)
	case err != nil:
		return nil, fmt.Errorf("the second field of user %q is not a bcrypt hash: create one with redlock password", u.name)
	case cost > maxCost:
		return nil, fmt.Errorf("the hash of %q has bcrypt cost %d, and the maximum is %d: create a new one with redlock password", u.name, cost, maxCost)
	case !wholeHash.Match(u.hash):
		return nil, fmt.Errorf("the hash of user %q is truncated: create a new one with redlock password", u.name)
	}
	for _, pattern := range fields[2:] {
		if names, is := strings.CutPrefix(pattern, "~"); is {
			if names == "" {
				return nil, fmt.Errorf("user %q: ~ alone allows no name: write ~* for all", u.name)
			}
			if why := spellingProblem(names); why != "" {
				return nil, fmt.Errorf("user %q: the pattern %+q %s", u.name, pattern, why)
			}
			u.names = append(u.names, names)
			continue
		}
		pattern = strings.ToLower(pattern)
		if err := checkPattern(pattern); err != nil {
			return nil, fmt.Errorf("user %q: %w", u.name, err)
		}
		u.commands = append(u.commands, pattern)
	}
	if len(u.commands) == 0 {
		return nil, fmt.Errorf("user %q has name patterns but no commands: add commands, or * for all", u.name)
	}
	return u, nil
}

// spellingProblem detects a user name or name pattern that looks right to a person but would never match what clients send,
// for example because of an invisible character. It returns a description of the problem, or "" if there is none.
func spellingProblem(word string) string {
	const quotes = "\"'`“”„‘’‚«»"
	first, _ := utf8.DecodeRuneInString(word)
	last, _ := utf8.DecodeLastRuneInString(word)
	switch {
	case !utf8.ValidString(word):
		return "is not valid UTF-8: save the file as UTF-8"
	case strings.ContainsFunc(word, func(r rune) bool { return unicode.Is(unicode.C, r) }):
		return "has an invisible character: retype it"
	case strings.ContainsRune(quotes, first) || strings.ContainsRune(quotes, last):
		return "begins or ends with a quotation mark: remove the quotation marks"
	case last == ',' || strings.Contains(word, ",~"):
		return "has a comma: separate fields with spaces"
	}
	return ""
}

// checkPattern returns an error if a pattern is malformed or matches no command.
func checkPattern(pattern string) error {
	for name := range commands {
		matches, err := path.Match(pattern, name)
		if err != nil {
			return fmt.Errorf("pattern %q: %w", pattern, err)
		}
		if matches {
			return nil
		}
	}
	return fmt.Errorf("pattern %q matches no command", pattern)
}
