package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/redlock"
)

func TestWithVariable_ReplacesOnlyThatVariable(t *testing.T) {
	got := withVariable([]string{"A=1", "REDLOCK_NAME=outer", "REDLOCK_NAMES=2"}, nameVariable, "in=ner")
	if want := []string{"A=1", "REDLOCK_NAMES=2", "REDLOCK_NAME=in=ner"}; !slices.Equal(got, want) {
		t.Errorf("withVariable = %q, want %q", got, want)
	}
}

// The message and exit code must let a cron job distinguish "another machine runs the job" from "no machine can run it".
func TestNotAcquired_MessagesAndExitCodesMatchGoldenFile(t *testing.T) {
	held := &redlock.HeldError{Name: "x", Holder: "host:1", RetryAfter: 1234 * time.Millisecond}
	var said strings.Builder
	for _, why := range []error{
		held,
		fmt.Errorf("redlock: gave up: %w; the last one: %w", context.DeadlineExceeded, held),
		&redlock.HeldError{Name: "x"},
		&redlock.HeldError{Name: "x", Endless: true},
		&redlock.HeldError{Name: "x", Split: true}, // no client has a majority, so possibly no machine runs the job
		fmt.Errorf("%w: a\nb", redlock.ErrNoQuorum),
		context.DeadlineExceeded,
		&redlock.QuarantineError{Name: "x", Err: errors.New("a, b")},
		&redlock.ConfigError{Err: errors.New("the name is empty")},
	} {
		fmt.Fprintln(&said, "#", cli.OneLine(why.Error()))
		for _, c := range []Command{{ExitUnavailable: cli.ExitNotAcquired}, {SkipHeld: true, ExitUnavailable: 69}} {
			err := c.chooseExit(notAcquired(why))
			fmt.Fprintf(&said, "skip-held %v, exit-unavailable %d: exits with %d\n", c.SkipHeld, c.ExitUnavailable, cli.ExitCode(err))
			cli.PrintError(&said, (&runLog{out: &said}).finish(err), false)
			if code := cli.ExitCode((&runLog{out: &said, json: true}).finish(err)); code != cli.ExitCode(err) {
				t.Errorf("%v: got exit code %d with --json, want the same as without", why, code)
			}
		}
	}
	doctest.Golden(t, "testdata/golden/not-acquired.txt", said.String())
}
