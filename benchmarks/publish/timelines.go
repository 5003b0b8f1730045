package main

import (
	"fmt"
	"math"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/redlock"
)

// shortestDrawnWait, in seconds, leaves out the waits that are too narrow for their label.
const shortestDrawnWait = 1

func seconds(s timeline.Span) string { return fmt.Sprintf("%.1f s", s.Seconds()) }

// restart draws and describes a recording that has passed its check.
func (r *report) restart(rec timeline.Recording) string {
	overlap := rec.Overlap(timeline.Redsync)
	free := rec.Pause(timeline.Quorumlock)
	wait := timeline.Span{From: rec.Down().To, To: free.To}
	return r.image("restart-timeline.svg", plot.Sheet{
		Title:    "Who holds the lock when Redis restarts without its data",
		Subtitle: "Client A holds a lock and client B waits for it. Both libraries use the same server during the same crash.",
		Description: fmt.Sprintf("Timeline of a Redis restart. With redsync, clients A and B both hold the lock for %s. "+
			"With quorumlock, B acquires the lock %s after A has stopped.", seconds(overlap), seconds(free)),
		Panels: []plot.Panel{bothLibraries(rec, plot.Period{From: rec.Down().From, Label: "Redis is killed and restarts"})},
		Note:   recordingNote(rec),
	}) + paragraph("With redsync, client B acquired the lock from the empty server while client A was still working, and both were in the critical section for %s, "+
		"until A's next renewal failed. The crash came shortly after a renewal, so this overlap is almost the longest possible. With quorumlock, the restarted server granted no lock for %s, by which time A had stopped. "+
		"This run set both the TTL and MaxTTL to %g s, and was recorded at commit `%s`.", seconds(overlap), seconds(wait), rec.TTL, rec.Machine.Revision)
}

// failover draws and describes a recording that has passed its check, for the README.
func (r *report) failover(rec timeline.Recording) string {
	overlap, pause := seconds(rec.Overlap(timeline.Redsync)), seconds(rec.Pause(timeline.Quorumlock))
	r.image("failover-timeline.svg", plot.Sheet{
		Title:    "Who holds the lock during a Sentinel failover",
		Subtitle: "SENTINEL FAILOVER with healthy servers. Client A asks before the Sentinels announce the new primary, and client B after.",
		Description: fmt.Sprintf("Timeline of a Sentinel failover. With redsync, clients A and B both hold the lock for %s. "+
			"With quorumlock, A loses its lock, nobody holds it for %s, and there are never two holders.", overlap, pause),
		Panels: []plot.Panel{bothLibraries(rec, plot.Period{From: rec.Failover().From, Label: "A replica is promoted"})},
		Note:   recordingNote(rec),
	})
	return readmeImage("failover-timeline.svg", "In a failover, redsync has two holders for "+overlap+", and quorumlock never") +
		paragraph("With redsync, the old and the new primary both granted the lock. With quorumlock, a promoted or restarted server first waits "+
			"until every lock that it may have lost has expired. This *quarantine* lasts about as long as the longest TTL that you allow with `WithMaxTTL`: "+
			"%g s in this run, and %s by default.", rec.TTL, duration(redlock.DefaultMaxTTL))
}

// bothLibraries returns a panel that highlights redsync's overlap and our pause.
func bothLibraries(rec timeline.Recording, fault plot.Period) plot.Lanes {
	overlap, pause := rec.Overlap(timeline.Redsync), rec.Pause(timeline.Quorumlock)
	return plot.Lanes{
		X:      plot.Axis{Label: "seconds", Max: math.Ceil(rec.End())},
		Moment: fault,
		Groups: []plot.Group{
			lanes(rec, timeline.Redsync, redsync, period(overlap, "two holders for "+seconds(overlap))),
			lanes(rec, timeline.Quorumlock, ourLock, period(pause, "never two holders, but none for "+seconds(pause))),
		},
	}
}

func recordingNote(rec timeline.Recording) string {
	return fmt.Sprintf("Recorded on Redis %s with make timeline. Each holder renews its TTL of %g s every %.1f s.",
		rec.Machine.Redis, rec.TTL, rec.TTL/3)
}

func period(s timeline.Span, label string) plot.Period {
	return plot.Period{From: s.From, To: s.To, Label: label}
}

// lanes returns the lanes of one library's clients.
func lanes(rec timeline.Recording, library string, s subject, highlight plot.Period) plot.Group {
	group := plot.Group{Title: s.label, Class: s.class, Highlight: highlight}
	for _, client := range []string{timeline.First, timeline.Second} {
		lane := plot.Lane{Name: "client " + client, Busy: period(rec.Hold(library, client), "holding")}
		if wait := rec.Wait(library, client); wait.Seconds() >= shortestDrawnWait {
			lane.Waiting = period(wait, "waiting")
		}
		if rec.HasLost(library, client) {
			lane.Ending = "finds its lock lost, and stops"
		}
		group.Lanes = append(group.Lanes, lane)
	}
	return group
}
