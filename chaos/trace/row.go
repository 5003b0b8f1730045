package trace

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"time"
)

// ParseLine reads one line, in any of the formats that chaos/histories.md lists. A line that names no client is attributed
// to the given client. A line without a known event has an empty Event. An error means that the line resembles an
// event but cannot be read, or that it has several events.
func ParseLine(source []byte, client string) (Line, error) {
	var found []Line
	p := rowParser{client: client, found: func(l Line) { found = append(found, l) }}
	err := p.parse(source)
	switch len(found) {
	case 0:
		return Line{Client: client}, err
	case 1:
		return found[0], err
	}
	return found[0], errors.New("the line has several events: log one event per line")
}

// A rowParser finds the events in the rows of a log.
type rowParser struct {
	client string // of events that name none
	// found receives each usable event, and each line that states the clock error.
	found func(Line)

	container string
	// pending are the lines of the current outermost entry. The first earlier of them come from its earlier strings.
	pending []Line
	earlier int
	count   int // of all lines
	err     error
	// strayBrace is true if the current row begins with a brace that starts no valid object.
	strayBrace bool
}

// maxNesting is how often a line may be wrapped in a string of another line.
const maxNesting = 4

// maxBraces is how many braces of a row may fail to start a JSON object. Each costs a pass over the rest of the row.
const maxBraces = 16

var (
	// colors matches the escape sequences with which Compose and console loggers color their output.
	colors = regexp.MustCompile(`\x1b\[[0-9;]*[a-zA-Z]`)
	// containerPrefix matches the prefixes of docker compose logs and kubectl logs --prefix.
	containerPrefix = regexp.MustCompile(`^(?:([a-zA-Z][\w.-]*) +\| |\[(pod/[^\] ]+)\] )`)
)

// parse reads one row, and returns the first thing in it that resembles an event but cannot be read.
func (p *rowParser) parse(row []byte) error {
	p.container, p.err, p.strayBrace = "", nil, false
	p.text(row, nil, 0)
	return p.err
}

// text reads a row, or a string inside the scope outer.
func (p *rowParser) text(text []byte, outer *scope, depth int) {
	if bytes.IndexByte(text, 0x1b) >= 0 {
		text = colors.ReplaceAll(text, nil)
	}
	if !mayConcernLocks(text) {
		return
	}
	if depth == 0 && text[0] != '{' {
		if match := containerPrefix.FindSubmatch(text); match != nil {
			p.container = string(match[1]) + string(match[2])
		}
	}
	if rest := p.objects(text, outer, depth); mayConcernLocks(rest) {
		p.plain(rest, outer, depth)
	}
}

// objects reads the JSON objects of a text, and returns the text around them.
func (p *rowParser) objects(text []byte, outer *scope, depth int) (rest []byte) {
	for from, failures := 0, 0; failures < maxBraces; {
		start := bytes.IndexByte(text[from:], '{')
		if start < 0 {
			break
		}
		start += from
		size := objectEnd(text[start:])
		if size == 0 {
			p.strayBrace = p.strayBrace || depth == 0 && start == 0
			from, failures = start+1, failures+1
			continue
		}
		e := entry{root: &scope{parent: prefixScope(text[:start], outer)}}
		e.object(e.root, text[start:start+size])
		p.entry(&e, text[start:start+size], depth)
		rest = append(rest, text[:start]...)
		text, from = text[start+size:], 0
	}
	return append(rest, text...)
}

// plain reads a text that is not JSON.
func (p *rowParser) plain(text []byte, outer *scope, depth int) {
	count := p.count
	if !quotedLock.Match(text) { // or it is the remainder of a JSON object
		e := entry{root: new(scope), foreign: true}
		if e.root.parent = prefixScope(e.pairs(e.root, text), outer); e.has("lock") {
			p.entry(&e, text, depth)
		}
	}
	if p.count == count && resemblesEvent(text) {
		p.fail(fmt.Errorf("the line looks like an event, but is not valid JSON: %q; log each event as one complete JSON object", brief(string(bytes.TrimSpace(text)))))
	}
}

// entry reports the events of an entry. If it has none, its strings may contain them.
func (p *rowParser) entry(e *entry, source []byte, depth int) {
	if depth == 0 {
		defer p.flush()
	}
	if e.size > maxFields {
		p.fail(errors.New("the line has more than 200,000 fields: write one event per line, or delete the line if it is unrelated"))
		return
	}
	count := p.count
	lines, err := e.lines(p.client)
	p.fail(err)
	for _, l := range lines {
		l.container, l.checksum = p.container, crc32.ChecksumIEEE(source)
		p.add(&l)
	}
	if p.count > count && lines[0].Event != "" {
		return
	}
	for _, f := range e.texts {
		if depth == maxNesting {
			p.fail(errors.New("the event is nested in too many levels of JSON strings: unwrap it"))
			return
		}
		p.earlier = len(p.pending)
		p.text([]byte(f.value), f.scope, depth+1)
	}
}

// add queues a line, unless it repeats the last one of an earlier string: loggers repeat the message in a formatted text. That
// text may have a local time, so the better time is kept.
func (p *rowParser) add(l *Line) {
	if p.count++; p.earlier > 0 {
		last, repeated := &p.pending[p.earlier-1], *l
		repeated.times = last.times // they count from At
		if repeated.At, repeated.form, repeated.checksum = last.At, last.form, last.checksum; repeated == *last && (l.form.zone != last.form.zone || l.At.Sub(last.At).Abs() < time.Second) {
			if l.form.zone > last.form.zone {
				*last = *l
			}
			return
		}
	}
	p.pending = append(p.pending, *l)
}

func (p *rowParser) flush() {
	for _, l := range p.pending {
		p.found(l)
	}
	p.pending, p.earlier = p.pending[:0], 0
}

func (p *rowParser) fail(err error) { p.err = cmp.Or(p.err, err) }

var (
	timestamp = regexp.MustCompile(`\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z| ?[+-]\d\d:?\d\d)?`)
	// runtimeTimestamp matches the times of docker logs -t and kubectl logs --timestamps.
	runtimeTimestamp = regexp.MustCompile(`T[\d:]{8}\.\d{9}[Z+-]`)
	// consoleTime matches the first column of zap's console encoder, which ends with a tab. A runtime's time ends with a space.
	consoleTime = regexp.MustCompile(`^(?:[^\t]* )?(\d{10,19}(?:\.\d+)?|\d\.\d+e\+\d\d|\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-][\d:]+))\t`)
)

// prefixScope returns a scope with the time that a logger wrote before the fields of a line, or outer if there is none.
// The time that a container runtime adds does not count: a program may buffer its output for any length of time.
func prefixScope(prefix []byte, outer *scope) *scope {
	if len(prefix) == 0 {
		return outer
	}
	if column := consoleTime.FindSubmatch(prefix); column != nil {
		return &scope{parent: outer, fields: []field{{key: "time", value: string(column[1])}}}
	}
	for _, written := range slices.Backward(timestamp.FindAll(prefix, 4)) {
		if !runtimeTimestamp.Match(written) {
			return &scope{parent: outer, fields: []field{{key: "time", value: string(written)}}}
		}
	}
	return outer
}
