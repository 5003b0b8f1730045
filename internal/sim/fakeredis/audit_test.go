package fakeredis_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
)

// Every change of a key is reported, with the state before and after it.
func TestAudit_ReportsEveryKeyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log []string
		server := fakeredis.New(7, clock.Process(), fakeredis.Config{Audit: func(e fakeredis.Execution) {
			changed := map[bool]string{true: " changed"}[e.Changed()]
			log = append(log, fmt.Sprintf("%d: %s %s %q: %s -> %s%s",
				e.Client, e.Op, e.Key, e.Asked, show(e, e.Before), show(e, e.After), changed))
		}})
		defer server.Close()
		c, lua := dial(t, server.Link(2)), scripts(t)
		for _, args := range [][]string{
			append([]string{"EVAL", lua["batch"]}, batch(
				operation{"acquire", "k", "me", "1000", "0"},
				operation{"acquire", "k", "you", "1000", "0"},
				operation{"heal", "k", "me", "2000", "0"},
			)...),
			append([]string{"EVAL", lua["batch"]}, batch(operation{"release", "k", "you", "0", "0"})...),
			append([]string{"EVAL", lua["batch"]}, batch(operation{"release", "k", "me", "0", "0"})...),
			{"SET", "k", "text"},
			{"PING"},
			{"GET", "k"},
			{"SET", "j", "other"},
			{"DEL", "k", "none"},
			{"FLUSHALL"},
		} {
			c.do(t, args...)
		}
		server.Put("k", "planted", 0)
		server.Spoil("j")
		server.Wipe()
		server.Put("k", "planted", 0)
		server.Kill(false)
		want := []string{
			`2: acquire k "me":  -> me+1s changed`,
			`2: acquire k "you": me+1s -> me+1s`,
			`2: heal k "me": me+1s -> me+2s changed`,
			`2: release k "you": me+2s -> me+2s`,
			`2: release k "me": me+2s ->  changed`,
			`2: set k "text":  -> text changed`,
			`2: get k "": text -> text`,
			`2: set j "other":  -> other changed`,
			`2: del k "": text ->  changed`,
			`2: del none "":  -> `,
			`2: flushall j "": other ->  changed`,
			`-1: put k "planted":  -> planted changed`,
			`-1: spoil j "":  ->  changed`,
			`-1: wipe j "":  ->  changed`,
			`-1: wipe k "": planted ->  changed`,
			`-1: put k "planted":  -> planted changed`,
			`-1: kill k "": planted ->  changed`,
		}
		if !slices.Equal(log, want) {
			t.Errorf("the log is\n%s", diff(log, want))
		}
	})
}

// show formats a state, with the remaining TTL.
func show(e fakeredis.Execution, s fakeredis.State) string {
	if s.Expires == 0 {
		return s.Value
	}
	return fmt.Sprintf("%s+%v", s.Value, (s.Expires - e.At).Round(100*time.Millisecond))
}

func diff(got, want []string) string {
	text := ""
	for i := range max(len(got), len(want)) {
		switch {
		case i >= len(got):
			text += "missing: " + want[i] + "\n"
		case i >= len(want):
			text += "too much: " + got[i] + "\n"
		case got[i] != want[i]:
			text += got[i] + "\nwant " + want[i] + "\n"
		}
	}
	return text
}
