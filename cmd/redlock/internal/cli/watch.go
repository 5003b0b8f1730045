package cli

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A WatchFlag is the flag --watch.
type WatchFlag struct {
	Watch bool `help:"Refresh every two seconds until Ctrl-C. With --json, print one document per line."`
}

// WatchInterval is the default time between two updates with --watch.
const WatchInterval = 2 * time.Second

// PrintOrWatch prints the document that read returns. If watch is true, it repeats that after each interval until Ctrl-C.
// Only an error from the first read is returned. Later read errors are displayed and watching continues, so that the user
// sees the server recover.
func (f JSONFlag) PrintOrWatch(env *Env, watch bool, interval time.Duration, read func(context.Context) (fmt.Stringer, error)) error {
	ctx := env.Ctx
	if watch {
		var stop context.CancelFunc
		ctx, stop = UntilSignal(ctx, syscall.SIGINT, syscall.SIGTERM)
		defer stop()
	}
	document, err := read(ctx)
	switch {
	case watch && ctx.Err() != nil:
		return nil
	case err != nil:
		return err
	case !watch:
		return f.Print(env.Stdout, document)
	}
	display := display{env: env, JSONFlag: f}
	if file, size := Terminal(env.Stdout); file != nil && !f.JSON {
		display.screen = NewScreen(file, size)
		defer display.screen.Close()
	}
	for {
		if err := display.update(document, err); err != nil {
			return err
		}
		if clock.Sleep(ctx, interval) != nil {
			return nil
		}
		var next fmt.Stringer
		if next, err = read(ctx); ctx.Err() != nil {
			return nil
		} else if err == nil {
			document = next
		}
	}
}

// A display shows the successive documents of --watch.
type display struct {
	JSONFlag
	env *Env
	// screen is nil if the output is JSON or does not go to a terminal.
	screen *Screen
}

// update shows document. If the latest read failed with err, update shows err: above the previous document on a screen, and
// otherwise on standard error.
func (d *display) update(document fmt.Stringer, err error) error {
	switch {
	case d.screen != nil:
		text := time.Now().Format(time.TimeOnly) + ", press Ctrl-C to stop\n"
		if err != nil {
			text = time.Now().Format(time.TimeOnly) + ", out of date: " + Explain(err) + "\n"
		}
		d.screen.Draw(func(int) (lines []Line) {
			for each := range strings.Lines(text + document.String()) {
				lines = append(lines, Line{Plain.Text(strings.TrimSuffix(each, "\n"))})
			}
			return lines
		})
		return nil
	case err != nil:
		PrintError(d.env.Stderr, err, d.JSON)
		return nil
	case d.JSON:
		return WriteJSONLine(d.env.Stdout, document)
	}
	_, err = fmt.Fprintln(d.env.Stdout, document)
	return err
}
