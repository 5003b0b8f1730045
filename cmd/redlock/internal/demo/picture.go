package demo

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
)

// watch displays the demo until ctx is canceled: as a redrawn picture on a terminal, and otherwise as lines of text. It runs
// as the observer, the one client that never acquires the lock.
func (d *demo) watch(ctx context.Context, c *experiment.Client) {
	out := stopOnErrorWriter{d.out, d.stop}
	show := (&linePrinter{out: out, nextSummary: summaryInterval}).show
	if file, size := cli.Terminal(d.out); file != nil {
		screen := cli.NewScreen(out, size)
		defer screen.Close()
		show = func(d *demo) { screen.Draw(d.picture) }
	} else {
		_, _ = fmt.Fprintf(out, "%d workers compete for one lock on %s, while two of the nodes fail.\nNodes: %s\n\n",
			workers, describeNodes(d.kind, len(d.nodes)), strings.Join(d.nodes, ", "))
	}
	for going := true; going; going = c.Sleep(ctx, cli.FrameInterval) {
		d.pollStatus(ctx, c.Now())
		show(d)
	}
	d.pollStatus(ctx, c.Now())
	show(d)
}

// pollStatus reads the state of the lock from every node. It blocks for at most the node timeout.
func (d *demo) pollStatus(ctx context.Context, now time.Duration) {
	status, _ := d.observer.Status(ctx, demoLock) // the errors of individual nodes are in status.Nodes
	d.now, d.status = now, status.Nodes
	for i, node := range d.status {
		if node.Err != nil {
			d.markUnresponsive(i + 1)
		}
	}
}

// A stopOnErrorWriter calls stop when a write fails, which usually means that the reader of the output has exited.
type stopOnErrorWriter struct {
	io.Writer
	stop func()
}

func (w stopOnErrorWriter) Write(text []byte) (int, error) {
	n, err := w.Writer.Write(text)
	if err != nil {
		w.stop()
	}
	return n, err
}

// summaryInterval is the time between two lines with the results so far.
const summaryInterval = 5 * time.Second

// A linePrinter prints one line per event, and a summary every summaryInterval. It is used if the output is not a terminal.
type linePrinter struct {
	out         io.Writer
	printed     int
	nextSummary time.Duration
}

func (l *linePrinter) show(d *demo) {
	d.mu.Lock()
	events, figures := d.events[l.printed:], d.summary().Render(false)
	d.mu.Unlock()
	for _, e := range events {
		_, _ = fmt.Fprintf(l.out, "%6s  %s\n", cli.Seconds(e.at), e.text)
	}
	l.printed += len(events)
	if d.now >= l.nextSummary && l.nextSummary < d.total { // the report follows the end of the demo
		_, _ = fmt.Fprintf(l.out, "%6s  so far: %s\n", cli.Seconds(d.now), figures)
		l.nextSummary = d.now.Truncate(summaryInterval) + summaryInterval
	}
}

// summary returns the results so far as one line. The caller must hold d.mu.
func (d *demo) summary() cli.Line {
	mark := cli.Green
	if d.intrusions > 0 {
		mark = cli.Red
	}
	return cli.Line{
		cli.Plain.Text(cli.Plural(len(d.holds), "acquisition") + ", "),
		mark.Text(cli.Plural(d.intrusions, "overlap")),
		cli.Plain.Text(", median handover " + cli.Millis(quantile.Of(d.handOvers(), 0.50)).Short()),
	}
}

const (
	// A lane is one row of the picture: the timeline of a worker or a node. laneLabel and laneInfo are the widths of the
	// text to its left and right.
	laneLabel = 11
	laneInfo  = 26
	// slot is the duration that one column of a lane shows.
	slot = 100 * time.Millisecond
	// eventRows is the maximum number of events shown.
	eventRows = 6
)

// workerColours are the colours of the workers' lanes.
var workerColours = [workers]cli.Style{"36", "35", "33", "32", "34", "96", "95", "93"}

// bars are the characters that show for what fraction of a slot a worker held the lock. Any fraction above 0 is visible.
var bars = []rune(" ▁▂▃▄▅▆▇█")

// picture returns the state of the demo for a terminal of that width.
func (d *demo) picture(columns int) []cli.Line {
	d.mu.Lock()
	defer d.mu.Unlock()
	columns = max(columns-laneLabel-laneInfo-2, 10)
	// The lanes end with the last complete slot, so that what they show does not change.
	start := d.now.Truncate(slot) - time.Duration(columns)*slot
	lane := func(label string, colour cli.Style, info cli.Span, mark func(at time.Duration) cli.Span) cli.Line {
		l := cli.Line{colour.Text(cli.Pad(label, laneLabel)), cli.Dim.Text("│")}
		for column := range columns {
			l = append(l, mark(start+time.Duration(column)*slot))
		}
		return append(l, cli.Dim.Text("│"), info)
	}
	picture := []cli.Line{
		{
			cli.Bold.Text(" redlock demo"),
			cli.Plain.Text(fmt.Sprintf("  %s of %v   ", cli.Seconds(d.now), d.total)),
			cli.Dim.Text(fmt.Sprintf("%s, %d workers, one lock", describeNodes(d.kind, len(d.nodes)), workers)),
		},
		nil,
		d.holderLine(),
		append(cli.Line{cli.Plain.Text(cli.Pad(" so far", laneLabel))}, d.summary()...),
		nil,
	}
	for i, count := range d.perWorker() {
		colour := workerColours[i]
		picture = append(picture, lane(fmt.Sprintf(" worker %d", i+1), colour, cli.Plain.Text(fmt.Sprintf(" %d", count)),
			func(at time.Duration) cli.Span { return colour.Text(string(bars[d.share(i+1, at)])) }))
	}
	picture = append(picture, cli.Line{cli.Dim.Text(cli.Pad("", laneLabel+1) + "a bar shows when the worker held the lock; a column is 0.1s")})
	for i := range d.nodes {
		picture = append(picture, lane(fmt.Sprintf(" node %d", i+1), cli.Plain, d.nodeState(i),
			func(at time.Duration) cli.Span { return d.nodeMark(i+1, at) }))
	}
	picture = append(picture, nil)
	for i := len(d.events) - 1; i >= max(len(d.events)-eventRows, 0); i-- { // newest first, since a small terminal cuts off the bottom
		picture = append(picture, cli.Line{cli.Dim.Text(cli.Pad(" "+cli.Seconds(d.events[i].at), laneLabel)), cli.Plain.Text(d.events[i].text)})
	}
	return picture
}

func (d *demo) holderLine() cli.Line {
	l := cli.Line{cli.Plain.Text(cli.Pad(" holder", laneLabel))}
	for _, h := range d.holds {
		if h.active {
			votes := strings.Repeat("●", h.votes) + strings.Repeat("○", max(len(d.nodes)-h.votes, 0))
			l = append(l,
				workerColours[h.worker-1].Text(fmt.Sprintf("worker %d  %s", h.worker, votes)),
				cli.Dim.Text(fmt.Sprintf("  on %d of %d nodes (quorum: %d)   ", h.votes, len(d.nodes), len(d.nodes)/2+1)))
		}
	}
	if len(l) == 1 {
		return append(l, cli.Dim.Text("none at the moment"))
	}
	return l
}

// share returns the index of the character in bars that shows how long worker held the lock in one time slot. at is the
// start of that slot.
func (d *demo) share(worker int, at time.Duration) int {
	held := time.Duration(0)
	for i := len(d.holds) - 1; i >= 0 && d.holds[i].to > at-demoTTL; i-- {
		if h := d.holds[i]; h.worker == worker {
			held += max(min(h.to, at+slot)-max(h.from, at), 0)
		}
	}
	top := len(bars) - 1
	return min((int(held)*top+int(slot)-1)/int(slot), top)
}

// nodeMark returns one column of a node's lane.
func (d *demo) nodeMark(node int, at time.Duration) cli.Span {
	if at < 0 {
		return cli.Plain.Text(" ")
	}
	if f := d.faultAt(node, at); f != nil {
		return faultWords[f.kind].mark
	}
	return cli.Green.Text("─")
}

// nodeState describes the current fault of the node with index i or, without a fault, what that node stores for the lock.
func (d *demo) nodeState(i int) cli.Span {
	if f := d.faultAt(i+1, d.now); f != nil {
		words := faultWords[f.kind]
		return words.mark.Style.Text(fmt.Sprintf(" %s, %s", strings.ToUpper(words.done), words.effect))
	}
	switch seen := i < len(d.status); {
	case seen && d.status[i].Err != nil:
		return cli.Yellow.Text(" no reply")
	case seen && d.status[i].Held:
		return cli.Plain.Text(" held by " + d.status[i].Holder)
	}
	return cli.Dim.Text(" free")
}

// faultAt returns the fault that was active on node (counted from 1) at the given time, or nil.
func (r *record) faultAt(node int, at time.Duration) *faultReport {
	for i := range r.faults {
		f := &r.faults[i]
		if f.number == node && f.From > 0 && at >= time.Duration(f.From) && (!f.Back || at < time.Duration(f.To)) {
			return f
		}
	}
	return nil
}
