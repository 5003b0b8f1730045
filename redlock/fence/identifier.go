package fence

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// Names of tables and columns cannot be arguments of a statement, so they are inserted into its text. Only names that
// need no quotes are allowed.
var (
	columnPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,62}$`) })
	tablePattern  = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,62}(\.[A-Za-z_][A-Za-z0-9_]{0,62})?$`)
	})
)

func validateColumn(role, name string) error {
	if !columnPattern().MatchString(name) {
		return fmt.Errorf("%s column %.80q: a name consists of a letter or _, and up to 62 letters, digits or _", role, name)
	}
	return nil
}

func validateTable(name string) error {
	if !tablePattern().MatchString(name) {
		return fmt.Errorf("table %.160q: a name consists of a letter or _, and up to 62 letters, digits or _; "+
			"it may begin with the name of a schema and a dot", name)
	}
	return nil
}

// validateNames returns an error for valid names that this database does not accept without quotes.
func (d Dialect) validateNames(names ...string) error {
	var faults []error
	for _, name := range names {
		if d == Oracle && (strings.HasPrefix(name, "_") || strings.Contains(name, "._")) {
			faults = append(faults, fmt.Errorf("name %.160q: in Oracle a name begins with a letter", name))
		}
	}
	return errors.Join(faults...)
}

// argumentError returns a [*redlock.ConfigError] with the joined invalid arguments of a function, or nil if there are none.
func argumentError(function string, faults ...error) error {
	if err := errors.Join(faults...); err != nil {
		return layer.ConfigError("fence", fmt.Errorf("%s: %w", function, err))
	}
	return nil
}
