package cli

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/quorumlock/quorumlock/redlock"
)

func TestExitCode_MapsErrorsToCodes(t *testing.T) {
	tests := map[string]struct {
		err  error
		want int
	}{
		"nothing went wrong":                 {nil, 0},
		"somebody else has the lock":         {&redlock.HeldError{Name: "x"}, 75},
		"too few nodes, wrapped":             {fmt.Errorf("x: %w", redlock.ErrNoQuorum), 75},
		"the lease was lost":                 {fmt.Errorf("x: %w", redlock.ErrLost), 76},
		"an invalid setting":                 {&redlock.ConfigError{Err: errors.New("x")}, 2},
		"an argument is wrong":               {UsageError(errors.New("x")), 2},
		"an explicit code takes precedence":  {ExitWith(127, redlock.ErrLost), 127},
		"a code without an error":            {ExitWith(3, nil), 3},
		"code 0 without an error":            {ExitWith(0, nil), 0},
		"anything else":                      {context.Canceled, 1},
		"joined errors: the first known one": {errors.Join(errors.New("x"), redlock.ErrNoQuorum), 75},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := ExitCode(tc.err); got != tc.want {
				t.Errorf("ExitCode(%v) = %d, want %d", tc.err, got, tc.want)
			}
		})
	}
}

func TestExplain_ReturnsOneLineWithoutPasswordsOrControlCharacters(t *testing.T) {
	tests := map[string]struct {
		err  error
		want string
	}{
		"nil":                            {nil, ""},
		"an exit code without an error":  {ExitWith(76, nil), ""},
		"without the library's name":     {errors.New("redlock: held"), "held"},
		"several lines become one":       {errors.Join(errors.New("a"), errors.New("b")), "a; b"},
		"terminal control characters":    {errors.New("ERR \x1b[2J\u202eno"), `ERR \x1b[2J\u202eno`},
		"a password":                     {errors.New("dial redis://me:secret@h:1: no"), "dial redis://***@h:1: no"},
		"a password with an @":           {errors.New("dial redis://me:sec@ret@h:1: no"), "dial redis://***@h:1: no"},
		"a password with a blank":        {errors.New("dial redis://me:sec ret@h:1: no"), "dial redis://***@h:1: no"},
		"a password in a query":          {errors.New("redis+sentinel://h:1/0?password=secret&x=1: no"), "redis+sentinel://h:1/0?password=***&x=1: no"},
		"a password on another line":     {errors.New("a://b\nredis://:secret@h"), "a://b; redis://***@h"},
		"a password placeholder is kept": {errors.New("redis://:secret@h:1: NOAUTH (write redis://:PASSWORD@host:port)"), "redis://***@h:1: NOAUTH (write redis://:PASSWORD@host:port)"},
		"an @ in a name is no password":  {errors.New(`"deploy@eu" is held`), `"deploy@eu" is held`},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := Explain(tc.err); got != tc.want {
				t.Errorf("Explain(%q) = %q, want %q", tc.err, got, tc.want)
			}
		})
	}
}
