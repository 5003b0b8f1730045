package main

import (
	"fmt"
	"math"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
)

func seconds(s timeline.Span) string { return fmt.Sprintf("%.1f s", s.Seconds()) }

// restart draws and describes a recording that has passed its check.
func (r *report) restart(rec timeline.Recording) string {
	overlap := rec.Overlap(timeline.Redsync)
	free := timeline.Span{From: rec.Hold(timeline.Quorumlock, timeline.First).To, To: rec.Hold(timeline.Quorumlock, timeline.Second).From}
	wait := timeline.Span{From: rec.Down().To, To: free.To}
	end := max(rec.Hold(timeline.Quorumlock, timeline.Second).To, rec.Hold(timeline.Redsync, timeline.Second).To)
	return r.image("restart-timeline.svg", plot.Sheet{
		Title:    "Who holds the lock when Redis restarts without its data",
		Subtitle: "Client A holds a lock and client B waits for it. Both libraries use the same server during the same crash.",
		Description: fmt.Sprintf("Timeline of a Redis restart. With redsync, clients A and B both hold the lock for %s. "+
			"With quorumlock, B acquires the lock %s after A has stopped.", seconds(overlap), seconds(free)),
		Panels: []plot.Panel{plot.Lanes{
			X:      plot.Axis{Label: "seconds", Max: math.Ceil(end)},
			Moment: plot.Period{From: rec.Down().From, Label: "Redis is killed and restarts"},
			Groups: []plot.Group{
				lanes(rec, timeline.Redsync, redsync, period(overlap, "two holders for "+seconds(overlap))),
				lanes(rec, timeline.Quorumlock, ourLock, period(free, "never two holders, but none for "+seconds(free))),
			},
		}},
		Note: fmt.Sprintf("Recorded on Redis %s. Each holder renews its TTL of %g s every %.1f s, and stops when it learns that the lock is lost.",
			rec.Machine.Redis, rec.TTL, rec.TTL/3),
	}) + paragraph("With redsync, client B acquired the lock from the empty server while client A was still working, and both were in the critical section for %s, "+
		"until A's next renewal failed. The crash came shortly after a renewal, so this overlap is almost the longest possible. With quorumlock, the restarted server granted no lock for %s, by which time A had stopped. "+
		"This run set both the TTL and MaxTTL to %g s, and was recorded at commit `%s`.", seconds(overlap), seconds(wait), rec.TTL, rec.Machine.Revision)
}

func period(s timeline.Span, label string) plot.Period {
	return plot.Period{From: s.From, To: s.To, Label: label}
}

// lanes returns the lanes of one library's clients.
func lanes(rec timeline.Recording, library string, s subject, highlight plot.Period) plot.Group {
	return plot.Group{Title: s.label, Class: s.class, Highlight: highlight, Lanes: []plot.Lane{
		{Name: "client " + timeline.First, Busy: period(rec.Hold(library, timeline.First), "holding")},
		{
			Name: "client " + timeline.Second, Busy: period(rec.Hold(library, timeline.Second), "holding"),
			Waiting: period(rec.Wait(library, timeline.Second), "waiting"),
		},
	}}
}
