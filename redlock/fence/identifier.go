package fence

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// plainName matches the names that need no quotes. Names of tables and columns cannot be arguments of a statement, so they are
// inserted into its text.
var plainName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,62}$`) })

const plainNameRule = "a name consists of a letter or _, and up to 62 letters, digits or _; for other names, use Dialect.Quoted"

// columnName returns the name of a column as it goes into SQL. role says in an error what the column is for.
func (d Dialect) columnName(role, name string) (string, error) {
	text, err := d.identifier(name)
	if err != nil {
		return "", fmt.Errorf("%s column %.80q: %w", role, name, err)
	}
	return text, nil
}

// tableName returns the name of a table, which may begin with a schema, as it goes into SQL.
func (d Dialect) tableName(name string) (string, error) {
	parts := strings.SplitN(name, ".", 2)
	for i, part := range parts {
		var err error
		if parts[i], err = d.identifier(part); err != nil {
			return "", fmt.Errorf("table %.160q, which may begin with the name of a schema and a dot: %w", name, err)
		}
	}
	return strings.Join(parts, "."), nil
}

// identifier returns one name as it goes into SQL, or the rule that the name breaks.
func (d Dialect) identifier(name string) (string, error) {
	switch {
	case d != d.database():
		return d.quote(name)
	case !plainName().MatchString(name):
		return "", errors.New(plainNameRule)
	case d == Oracle && strings.HasPrefix(name, "_"):
		return "", errors.New("in Oracle a name begins with a letter")
	}
	return strings.Clone(name), nil
}

// maxPostgreSQLName is the length in bytes to which PostgreSQL silently cuts a name.
const maxPostgreSQLName = 63

// quote returns a name in quotes, or the rule that the name breaks.
func (d Dialect) quote(name string) (string, error) {
	if name == "" || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return "", errors.New("a name is not empty, is valid UTF-8, and has no control characters")
	}
	left, right := `"`, `"`
	switch d.database() {
	case MySQL, SQLite: // SQLite takes an unknown name in double quotes for a string
		left, right = "`", "`"
	case SQLServer:
		left, right = "[", "]"
	case PostgreSQL:
		if len(name) > maxPostgreSQLName {
			return "", fmt.Errorf("in PostgreSQL a name has at most %d bytes", maxPostgreSQLName)
		}
	case Oracle:
		if strings.Contains(name, `"`) {
			return "", errors.New("in Oracle a name has no double quotes")
		}
	}
	return left + strings.ReplaceAll(name, right, right+right) + right, nil
}

// argumentError returns a [*redlock.ConfigError] with the joined invalid arguments of a function, or nil if there are none.
func argumentError(function string, faults ...error) error {
	if err := errors.Join(faults...); err != nil {
		return layer.ConfigError("fence", fmt.Errorf("%s: %w", function, err))
	}
	return nil
}
