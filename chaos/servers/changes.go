package servers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// RecordChanges makes the cluster record the changes of locks ([experiment.Changed]), which [judge.TrueAnswers] and
// [judge.PromptAnswers] need. Call it before Start. Recording slows the servers down, because each server reports every
// command that it executes.
//
// The schedule must not restart servers, delete their data or change their clocks, and must have no faults of groups,
// because a change would be missed then.
func (p *Processes) RecordChanges() *Processes {
	p.recordsChanges = true
	return p
}

// watchChanges records the changes of locks until the server ends.
func (p *Processes) watchChanges(ctx context.Context, n *processNode) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", n.server.Addr())
	if err != nil {
		return fmt.Errorf("chaos: watching %s: %w", n.name, err)
	}
	lines := bufio.NewReader(conn)
	_, err = conn.Write([]byte("MONITOR\r\n"))
	if err == nil {
		_, err = lines.ReadString('\n') // from here on, MONITOR reports every command
	}
	if err != nil {
		return errors.Join(fmt.Errorf("chaos: watching %s: %w", n.name, err), conn.Close())
	}
	p.watchers.Go(func() {
		defer conn.Close() //nolint:errcheck // it was only read
		keys, stamps := make(watchedKeys), stampReader{now: p.Now, day: time.Now}
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				return
			}
			at, command := parseCommand(line)
			if len(command) == 0 {
				continue
			}
			for _, e := range keys.apply(stamps.read(at), command) {
				e.Node = n.name
				p.recorder.Adopt(e)
			}
		}
	})
	return nil
}

// A stampReader converts the timestamps of MONITOR lines to the run's clock. The timestamps are wall-clock times, which the
// machine may correct by some milliseconds at any moment. That matters because a client's call takes less than a
// millisecond.
type stampReader struct {
	now       func() time.Duration // the run's clock
	day       func() time.Time
	zero      time.Time // the time of day at which it was 0
	before    time.Time // what zero was before the last correction
	corrected time.Duration
}

// read converts a timestamp that has just arrived to the run's clock.
func (r *stampReader) read(stamp time.Time) time.Duration {
	const exact = time.Millisecond / 4
	now, day := r.now(), r.day()
	for r.now()-now > exact { // the goroutine was descheduled between the two readings
		now, day = r.now(), r.day()
	}
	zero := day.Round(0).Add(-now) // without Go's monotonic reading
	if zero.Sub(r.zero).Abs() > exact {
		r.zero, r.before, r.corrected = zero, r.zero, now
	}
	at, earlier := stamp.Sub(r.zero), stamp.Sub(r.before)
	underWay := now-r.corrected < 20*time.Millisecond // it may be older than the correction
	if underWay && earlier <= now+exact && (earlier > at || at > now+exact) {
		return earlier
	}
	return at
}

// parseCommand reads a line of MONITOR, such as
//
//	+1700000000.123456 [0 lua] "SET" "job" "value" "NX" "PX" "10000"
func parseCommand(line string) (at time.Time, command []string) {
	stamp, rest, _ := strings.Cut(strings.TrimPrefix(line, "+"), " ")
	sinceEpoch, _ := time.ParseDuration(stamp + "s")
	_, rest, _ = strings.Cut(rest, "] ")
	for {
		word, err := strconv.QuotedPrefix(rest)
		if err != nil {
			return time.Unix(0, int64(sinceEpoch)), command
		}
		rest = strings.TrimPrefix(rest[len(word):], " ")
		word, _ = strconv.Unquote(word)
		command = append(command, word)
	}
}

// watchedKeys are the locks on a server, and until when it keeps them.
type watchedKeys map[string]watchedKey

type watchedKey struct {
	value string
	until time.Duration
}

// apply carries out a command, and returns what it has changed.
func (w watchedKeys) apply(at time.Duration, command []string) (changes []experiment.Event) {
	op, args := strings.ToLower(command[0]), command[1:]
	current := func(name string) watchedKey {
		if w[name].until <= at+time.Millisecond { // the server counts whole milliseconds
			return watchedKey{}
		}
		return w[name]
	}
	change := func(name string, after watchedKey) {
		before := current(name)
		if w[name] = after; after != before && !strings.HasPrefix(name, recordPrefix) {
			changes = append(changes, experiment.Event{
				Kind: experiment.Changed, At: at, Name: name, Op: op, Before: before.value, Next: after.value, Remaining: max(after.until-at, 0),
			})
		}
	}
	switch {
	case op == "set" && slices.Contains(args, "PX"):
		if current(args[0]).value == "" || !slices.Contains(args, "NX") {
			change(args[0], watchedKey{args[1], at + millis(args[slices.Index(args, "PX")+1])})
		}
	case op == "pexpire" && current(args[0]).value != "":
		change(args[0], watchedKey{current(args[0]).value, at + millis(args[1])})
	case op == "del":
		for _, name := range args {
			change(name, watchedKey{})
		}
	}
	return changes
}

func millis(text string) time.Duration {
	n, _ := strconv.ParseInt(text, 10, 64)
	return time.Duration(n) * time.Millisecond
}
