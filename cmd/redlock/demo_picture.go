package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/quantile"
)

// frame is the time between two updates of the display.
const frame = 100 * time.Millisecond

// watch shows the demo until ctx ends: as a picture in a terminal, and else as lines. It is the work of the observer.
func (d *demo) watch(ctx context.Context, c *experiment.Client) {
	out := watched{d.out, d.stop}
	show := (&lines{out: out, second: time.Second}).show
	if file, size := terminal(d.out); file != nil {
		screen := newScreen(out, size)
		defer screen.end()
		show = func(d *demo) { screen.draw(d.picture) }
	} else {
		_, _ = fmt.Fprintf(out, "redlock demo: %s (%s), %d workers, one lock\n", describeNodes(d.kind, len(d.nodes)), strings.Join(d.nodes, ", "), workers)
	}
	for going := true; going; going = c.Sleep(ctx, frame) {
		d.look(ctx, c.Now())
		show(d)
	}
	d.look(ctx, c.Now())
	show(d)
}

// look asks the nodes who has the lock. It waits for them for up to the node timeout.
func (d *demo) look(ctx context.Context, now time.Duration) {
	status, _ := d.observer.Status(ctx, demoLock) // nodes that do not answer are shown as such
	d.now, d.status = now, status.Nodes
	for i, node := range d.status {
		if node.Err != nil {
			d.silent(i + 1)
		}
	}
}

// A watched writer calls stop when nobody reads any more.
type watched struct {
	io.Writer
	stop func()
}

func (w watched) Write(text []byte) (int, error) {
	n, err := w.Writer.Write(text)
	if err != nil {
		w.stop()
	}
	return n, err
}

// lines print a line for each event, and the figures every second.
type lines struct {
	out     io.Writer
	printed int
	second  time.Duration
}

func (l *lines) show(d *demo) {
	d.mu.Lock()
	events, figures := d.events[l.printed:], d.figures().paint(false)
	d.mu.Unlock()
	for _, e := range events {
		_, _ = fmt.Fprintf(l.out, "%6s  %s\n", seconds(e.at), e.text)
	}
	l.printed += len(events)
	if d.now >= l.second {
		_, _ = fmt.Fprintf(l.out, "%6s  %s\n", seconds(d.now), figures)
		l.second = d.now.Truncate(time.Second) + time.Second
	}
}

// figures are the results so far.
func (d *demo) figures() line {
	mark := green
	if d.intrusions > 0 {
		mark = red
	}
	gaps := d.handOvers()
	return line{
		{mark, fmt.Sprintf("overlaps %d", d.intrusions)},
		{plain, fmt.Sprintf("   acquired %d   hand-over p50 %s p99 %s", len(d.holds),
			ms(quantile.Of(gaps, 0.50)).short(), ms(quantile.Of(gaps, 0.99)).short())},
	}
}

const (
	laneLabel = 11
	laneInfo  = 26
	// slot is the duration that one column of a lane shows.
	slot = 100 * time.Millisecond
	// eventRows is the maximum number of events shown.
	eventRows = 6
)

// workerColours are the colours of the workers' lanes.
var workerColours = [workers]style{"36", "35", "33", "32", "34", "96", "95", "93"}

// bars show which share of a slot a worker had the lock. Any share over 0 is visible.
var bars = []rune(" ▁▂▃▄▅▆▇█")

// picture returns the state of the demo for a terminal of that width.
func (d *demo) picture(columns int) []line {
	d.mu.Lock()
	defer d.mu.Unlock()
	columns = max(columns-laneLabel-laneInfo-2, 10)
	// The lanes end with the last complete slot, so that what they show does not change.
	start := d.now.Truncate(slot) - time.Duration(columns)*slot
	lane := func(label string, colour style, info span, mark func(at time.Duration) span) line {
		l := line{{colour, pad(label, laneLabel)}, {dim, "│"}}
		for column := range columns {
			l = append(l, mark(start+time.Duration(column)*slot))
		}
		return append(l, span{dim, "│"}, info)
	}
	picture := []line{
		{
			{bold, " redlock demo"},
			{plain, fmt.Sprintf("  %s of %v   ", seconds(d.now), d.total)},
			{dim, fmt.Sprintf("%s, %d workers, one lock", describeNodes(d.kind, len(d.nodes)), workers)},
		},
		nil,
		d.holderLine(),
		append(line{{plain, pad(" so far", laneLabel)}}, d.figures()...),
		nil,
	}
	for i, count := range d.perWorker() {
		colour := workerColours[i]
		picture = append(picture, lane(fmt.Sprintf(" worker %d", i+1), colour, span{plain, fmt.Sprintf(" %d", count)},
			func(at time.Duration) span { return span{colour, string(bars[d.share(i+1, at)])} }))
	}
	picture = append(picture, line{{dim, pad("", laneLabel+1) + "each column is 0.1s, its height the share with the lock"}})
	for i := range d.nodes {
		picture = append(picture, lane(fmt.Sprintf(" node %d", i+1), plain, d.nodeState(i),
			func(at time.Duration) span { return d.nodeMark(i+1, at) }))
	}
	picture = append(picture, nil)
	for i := len(d.events) - 1; i >= max(len(d.events)-eventRows, 0); i-- { // the latest first: a small terminal cuts the others
		picture = append(picture, line{{dim, pad(" "+seconds(d.events[i].at), laneLabel)}, {plain, d.events[i].text}})
	}
	return picture
}

func (d *demo) holderLine() line {
	l := line{{plain, pad(" holder", laneLabel)}}
	for _, h := range d.holds {
		if h.active {
			votes := strings.Repeat("●", h.votes) + strings.Repeat("○", max(len(d.nodes)-h.votes, 0))
			l = append(l,
				span{workerColours[h.worker-1], fmt.Sprintf("worker %d  %s", h.worker, votes)},
				span{dim, fmt.Sprintf("  %d of %d votes, %d are needed   ", h.votes, len(d.nodes), len(d.nodes)/2+1)})
		}
	}
	if len(l) == 1 {
		return append(l, span{dim, "nobody right now"})
	}
	return l
}

// share returns for which share of a slot a worker had the lock, as an index of bars.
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
func (d *demo) nodeMark(node int, at time.Duration) span {
	if at < 0 {
		return span{plain, " "}
	}
	if f := d.faultAt(node, at); f != nil {
		return faultWords[f.kind].mark
	}
	return span{green, "─"}
}

// nodeState returns a node's fault, or its state of the lock.
func (d *demo) nodeState(i int) span {
	if f := d.faultAt(i+1, d.now); f != nil {
		words := faultWords[f.kind]
		return span{words.mark.style, fmt.Sprintf(" %s, %s", strings.ToUpper(words.done), words.effect)}
	}
	switch seen := i < len(d.status); {
	case seen && d.status[i].Err != nil:
		return span{yellow, " no answer"}
	case seen && d.status[i].Held:
		return span{plain, " held by " + d.status[i].Holder}
	}
	return span{dim, " free"}
}

// faultAt returns the fault that kept a node from answering, or nil.
func (r *record) faultAt(node int, at time.Duration) *faultReport {
	for i := range r.faults {
		f := &r.faults[i]
		if f.number == node && f.From > 0 && at >= time.Duration(f.From) && (!f.Back || at < time.Duration(f.To)) {
			return f
		}
	}
	return nil
}
