package lookup

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// These are the reasons for a [Failure], besides the errors of connections and commands.
var (
	ErrUnknownName = errors.New("the Sentinel knows no primary of that name")
	ErrNoSlots     = errors.New("the Cluster has assigned no slots")
	ErrUnassigned  = errors.New("the Cluster has assigned the tag's slot to no server")
	// ErrForeign is also the error of a connection to a primary that fails the check of its identity.
	ErrForeign  = errors.New("the server belongs to another Redis installation, or cannot show that it belongs to this one")
	errOutdated = errors.New("the Sentinel names a primary that is outdated")
)

// A Failure says why an address gave no usable reply.
type Failure struct {
	Addr string
	Err  error
}

// An Error says that a lookup has found no primary.
type Error struct {
	kind string
	// Failures has an entry for each listed address.
	Failures []Failure
}

func (e *Error) Error() string {
	var addresses, lines []string
	for _, f := range e.Failures {
		addresses, lines = append(addresses, f.Addr), append(lines, fmt.Sprintf("%s %s: %v", e.kind, f.Addr, f.Err))
	}
	if !slices.ContainsFunc(e.Failures, func(f Failure) bool { return !errors.Is(f.Err, ErrUnknownName) }) {
		return "finding the primary at " + shortList(addresses, ", ") + ": no Sentinel knows a primary of that name"
	}
	return "finding the primary: " + shortList(lines, "; ")
}

// Unwrap returns the failures except error replies, which would be mistaken for replies of the primary.
func (e *Error) Unwrap() (errs []error) {
	for _, f := range e.Failures {
		if _, isReply := errors.AsType[redis.Error](f.Err); !isReply {
			errs = append(errs, f.Err)
		}
	}
	return errs
}

// explain says for each listed address why its answer gave no candidate.
func explain(answers, believed []answer) (failures []Failure) {
	for _, a := range answers {
		switch {
		case !a.listed:
		case a.err != nil:
			failures = append(failures, Failure{a.from, a.err})
		case slices.ContainsFunc(believed, func(b answer) bool { return b.from == a.from }):
			failures = append(failures, Failure{a.from, errOutdated})
		default:
			failures = append(failures, Failure{a.from, ErrForeign})
		}
	}
	slices.SortFunc(failures, func(a, b Failure) int { return strings.Compare(a.Addr, b.Addr) })
	return failures
}

// shortList joins the first few items, and counts the others.
func shortList(items []string, separator string) string {
	const shown = 3
	if len(items) <= shown {
		return strings.Join(items, separator)
	}
	return fmt.Sprintf("%s%sand %d more", strings.Join(items[:shown], separator), separator, len(items)-shown)
}
