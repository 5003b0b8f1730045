package main

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"
)

// A watchFlag is the flag --watch.
type watchFlag struct {
	Watch bool `help:"Refresh it every two seconds until Ctrl-C. With --json, write one document per line."`
}

// refresh is the time between two updates.
const refresh = 2 * time.Second

// show prints what read returns: once, or again and again until Ctrl-C. An error ends it only at the beginning: who watches a
// server wants to see it come back.
func (f jsonFlag) show(env *environment, watch bool, pauses time.Duration, read func(context.Context) (fmt.Stringer, error)) error {
	ctx := env.ctx
	if watch {
		var stop context.CancelFunc
		ctx, stop = untilSignal(ctx, syscall.SIGINT, syscall.SIGTERM)
		defer stop()
	}
	document, err := read(ctx)
	switch {
	case watch && ctx.Err() != nil:
		return nil
	case err != nil:
		return err
	case !watch:
		return f.print(env.stdout, document)
	}
	display := display{env: env, jsonFlag: f}
	if file, size := terminal(env.stdout); file != nil && !f.JSON {
		display.screen = newScreen(file, size)
		defer display.screen.end()
	}
	for {
		if err := display.update(document, err); err != nil {
			return err
		}
		if !pause(ctx, pauses) {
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

// A display shows documents one after the other.
type display struct {
	jsonFlag
	env    *environment
	screen *screen // nil without a terminal
}

// update shows a document, or, with an error, says why it is out of date.
func (d *display) update(document fmt.Stringer, err error) error {
	switch {
	case d.screen != nil:
		text := time.Now().Format(time.TimeOnly) + ", Ctrl-C ends this\n"
		if err != nil {
			text = time.Now().Format(time.TimeOnly) + ", out of date: " + explain(err) + "\n"
		}
		d.screen.draw(func(int) (lines []line) {
			for each := range strings.Lines(text + document.String()) {
				lines = append(lines, line{{plain, strings.TrimSuffix(each, "\n")}})
			}
			return lines
		})
		return nil
	case err != nil:
		printError(d.env.stderr, err, d.JSON)
		return nil
	case d.JSON:
		return writeLine(d.env.stdout, document)
	}
	_, err = fmt.Fprintln(d.env.stdout, document)
	return err
}
