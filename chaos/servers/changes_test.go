package servers

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// watchedKeys derives the changes of lock keys from the commands that MONITOR shows. In each case, a SET first acquires the
// lock, and then the case's command is applied.
func TestWatchedKeys_DeriveChangesFromCommands(t *testing.T) {
	const taken = `+1700000000.000000 [0 lua] "SET" "job" "a" "NX" "PX" "10000"` + "\r\n"
	change := func(op, before, next string, left time.Duration) *experiment.Event {
		return &experiment.Event{Kind: experiment.Changed, At: time.Second, Name: "job", Op: op, Before: before, Next: next, Remaining: left}
	}
	tests := map[string]struct {
		then string
		want *experiment.Event
	}{
		"SET NX on a held lock changes nothing":     {`"SET" "job" "b" "PX" "5000" "GET" "NX"`, nil},
		"a hand-over":                               {`"SET" "job" "b\"\x00" "PX" "5000"`, change("set", "a", "b\"\x00", 5*time.Second)},
		"an extension":                              {`"PEXPIRE" "job" "20000"`, change("pexpire", "a", "a", 20*time.Second)},
		"a release of several keys":                 {`"DEL" "other" "job"`, change("del", "a", "", 0)},
		"a lock that nobody has cannot be extended": {`"PEXPIRE" "other" "20000"`, nil},
		"the library's metadata keys are ignored":   {`"SET" "redlock:waiting" "" "PX" "5000"`, nil},
		"a read changes nothing":                    {`"GET" "job"`, nil},
		"a command without arguments":               {`"PING"`, nil},
		"a line that is cut off":                    {`"DEL" "jo`, nil},
	}
	for sentence, tc := range tests {
		t.Run(sentence, func(t *testing.T) {
			keys, epoch := make(watchedKeys), time.Unix(1700000000, 0)
			at, command := parseCommand(taken)
			if got := keys.apply(at.Sub(epoch), command); len(got) != 1 || got[0].Next != "a" {
				t.Fatalf("changes after the first SET = %+v, want one that stores the value a", got)
			}
			at, command = parseCommand(`+1700000001.000000 [0 127.0.0.1:5000] ` + tc.then + "\r\n")
			got := keys.apply(at.Sub(epoch), command)
			if tc.want == nil && len(got) > 0 || tc.want != nil && (len(got) != 1 || got[0] != *tc.want) {
				t.Errorf("%+v, want %+v", got, tc.want)
			}
		})
	}
}

// A lock that has expired can be taken again.
func TestWatchedKeys_ExpiredKeyCanBeSetAgain(t *testing.T) {
	keys := make(watchedKeys)
	keys.apply(0, []string{"SET", "job", "a", "NX", "PX", "100"})
	got := keys.apply(100*time.Millisecond, []string{"SET", "job", "b", "NX", "PX", "100"})
	if len(got) != 1 || got[0].Before != "" || got[0].Next != "b" {
		t.Errorf("%+v, want a new value", got)
	}
}

// The wall clock may be stepped during a run, while MONITOR lines with timestamps from before the step are still in flight.
// Timestamps from before and after the step must both map to the right time of the run.
func TestStampReader_ConvertsTimestampsCorrectlyAcrossWallClockStep(t *testing.T) {
	for _, by := range []time.Duration{-4 * time.Millisecond, 4 * time.Millisecond, time.Hour} {
		var now, ahead time.Duration
		day := func() time.Time { return time.Unix(1e9, 0).Add(now + ahead) }
		stamps := stampReader{now: func() time.Duration { return now }, day: day}
		check := func(what string, at time.Duration, stamp time.Time) {
			t.Helper()
			if got := stamps.read(stamp); got != at {
				t.Errorf("corrected by %v, %s: read as %v, want %v", by, what, got, at)
			}
		}
		now = time.Second
		check("before", now, day())
		old := day()
		now, ahead = now+time.Millisecond, by
		check("under way", now-time.Millisecond, old)
		check("the next one under way", now-time.Millisecond, old)
		check("at once", now, day())
		now += time.Minute
		check("later", now, day())
	}
}
