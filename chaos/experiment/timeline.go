package experiment

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"time"
)

// WriteTimeline writes the events between two times for people to read: one line each, with the time, the client or
// node, and what happened.
func (h History) WriteTimeline(w io.Writer, from, to time.Duration) error {
	var text bytes.Buffer
	for i := range h {
		if e := &h[i]; e.At >= from && e.At <= to {
			fmt.Fprintf(&text, "%14v  %-8s  %s\n", e.At, e.who(), e.what())
		}
	}
	_, err := w.Write(text.Bytes())
	return err
}

// who returns the client, its lease, or the node.
func (e *Event) who() string {
	switch {
	case e.Lease > 0:
		return e.ID().String()
	case e.Client != "" && e.Node != "":
		return e.Client + "-" + e.Node
	}
	return e.Client + e.Node
}

// what describes the event in one line.
func (e *Event) what() sentence {
	text := sentence(e.Kind)
	text.addIf(e.Fault != "", " %s", e.Fault)
	text.addIf(e.Op != "", " by %s of %.6s", e.Op, e.Value)
	text.addIf(e.Name != "", " %q", e.Name)
	text.addIf(e.Before != "" && e.Before != e.Value, " (was %.6s)", e.Before)
	text.addIf(e.Next != "", " (now %.6s)", e.Next)
	text.addIf(e.Token > 0, " token %d", e.Token)
	text.addIf(e.Votes > 0, " votes %d", e.Votes)
	text.addIf(slices.Contains([]Kind{Acquired, Observed, Extended, ReleaseInvoked}, e.Kind), " %v left", e.Remaining)
	text.addIf(e.Kind == Changed || e.Kind == Found, " kept for %v", e.Remaining)
	text.addIf(e.Err != "", " (%s)", e.Err)
	return text
}

// A sentence describes an event or a fault by those of its fields that apply.
type sentence string

func (s *sentence) addIf(applies bool, format string, args ...any) {
	if applies {
		*s += sentence(fmt.Sprintf(format, args...))
	}
}
