package network

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// Faults applies the faults of an experiment to the messages between one client and one node. Faults may overlap: delays
// add up, and a direction is held until its last hold ends.
type Faults struct {
	line     Line
	recorder *experiment.Recorder
	met      experiment.Event // template
	drops    atomic.Int64     // not under mu: a line asks for it under its own mutex, which a change takes under mu

	mu    sync.Mutex
	slow  []*experiment.Fault // delays and losses
	holds map[faultproxy.Direction]int
}

// A Line carries messages between a client and a node, and can be disturbed: a [Link] or a [faultproxy.Proxy].
type Line interface {
	Delay(dir faultproxy.Direction, d, jitter time.Duration)
	Hold(dir faultproxy.Direction)
	Release(dir faultproxy.Direction)
	Reset() int
	CountIn(dir faultproxy.Direction, f faultproxy.Fault) int
}

// A lossyLine is a [Line] that can also lose messages.
type lossyLine interface {
	Lose(dir faultproxy.Direction, share float64)
}

// NewFaults returns the Faults of the line between a client and a node. No fault is active at first.
func NewFaults(line Line, client, node string, r *experiment.Recorder) *Faults {
	return &Faults{
		line: line, recorder: r, holds: make(map[faultproxy.Direction]int),
		met: experiment.Event{Kind: experiment.FaultMet, Client: client, Node: node},
	}
}

// Start starts a fault, and returns a function that ends it. The returned function also records whether the fault has
// affected anything.
func (f *Faults) Start(fault experiment.Fault) (endFault func(), err error) {
	record := f.Watch(fault.Kind)
	end := func() {}
	_, loses := f.line.(lossyLine)
	switch kind := fault.Kind; {
	case kind == experiment.Delay, kind == experiment.SlowReply, kind == experiment.Lose && loses:
		end = f.slowDown(fault)
	case effects[kind].fault == faultproxy.Held:
		end = f.Hold(effects[kind].dir)
	case kind == experiment.Reset:
		f.line.Reset()
	case kind == experiment.DropReply:
		end = f.change(func(by int) { f.drops.Add(int64(by)) })
	default:
		return nil, fmt.Errorf("%w: %s", experiment.ErrUnsupported, kind)
	}
	return func() {
		end()
		record()
	}, nil
}

// effects are what the kinds of faults do to messages and connections.
var effects = map[experiment.FaultKind]counted{
	experiment.Delay:         {faultproxy.Delayed, faultproxy.Both},
	experiment.SlowReply:     {faultproxy.Delayed, faultproxy.ToClient},
	experiment.Lose:          {faultproxy.Lost, faultproxy.Both},
	experiment.CutAsks:       {faultproxy.Held, faultproxy.ToServer},
	experiment.CutReply:      {faultproxy.Held, faultproxy.ToClient},
	experiment.Cut:           {faultproxy.Held, faultproxy.Both},
	experiment.Stall:         {faultproxy.Held, faultproxy.Both},
	experiment.Reset:         {faultproxy.WasReset, 0},
	experiment.DropReply:     {faultproxy.ReplyDropped, faultproxy.Both},
	experiment.CutSubscriber: {SubscriberReset, 0},
	experiment.Duplicate:     {Duplicated, 0},
}

// Watch returns a function that records whether faults of the kind have affected the line since Watch was called.
func (f *Faults) Watch(kind experiment.FaultKind) (record func()) {
	e := f.met
	e.Fault = kind
	return Watch(f.recorder, e, func() int { return f.count(kind) })
}

// Watch returns a function that records the event if count has increased since Watch was called.
func Watch(r *experiment.Recorder, e experiment.Event, count func() int) (record func()) {
	before := count()
	return func() {
		if count() > before {
			r.Append(e)
		}
	}
}

func (f *Faults) count(kind experiment.FaultKind) int {
	e, sum := effects[kind], 0
	for _, dir := range []faultproxy.Direction{0, faultproxy.ToServer, faultproxy.ToClient} {
		if e.dir&dir == dir {
			sum += f.line.CountIn(dir, e.fault)
		}
	}
	return sum
}

// Drops reports whether replies are to be dropped now.
func (f *Faults) Drops() bool { return f.drops.Load() > 0 }

// Hold holds all messages in the given directions until the returned function is called and no other hold remains.
func (f *Faults) Hold(dir faultproxy.Direction) (release func()) {
	return f.change(func(by int) {
		for _, d := range []faultproxy.Direction{faultproxy.ToServer, faultproxy.ToClient} {
			if dir&d == 0 {
				continue
			}
			if f.holds[d] += by; f.holds[d] > 0 {
				f.line.Hold(d)
			} else {
				f.line.Release(d)
			}
		}
	})
}

// slowDown adds a delay or a loss to the current ones.
func (f *Faults) slowDown(fault experiment.Fault) (end func()) {
	return f.change(func(by int) {
		if by > 0 {
			f.slow = append(f.slow, &fault)
		} else {
			f.slow = slices.DeleteFunc(f.slow, func(other *experiment.Fault) bool { return other == &fault })
		}
		var asks, replies time.Duration
		arrives := 1.0 // share of messages
		for _, s := range f.slow {
			if s.Kind == experiment.Lose {
				arrives *= 1 - s.Amount
			}
			if replies += s.By; s.Kind == experiment.Delay {
				asks += s.By
			}
		}
		f.line.Delay(faultproxy.ToServer, asks, asks)
		f.line.Delay(faultproxy.ToClient, replies, replies)
		if l, loses := f.line.(lossyLine); loses {
			l.Lose(faultproxy.Both, 1-arrives)
		}
	})
}

// change applies a change now, with 1, and returns a function that takes it back, with -1.
func (f *Faults) change(apply func(by int)) (undo func()) {
	locked := func(by int) {
		f.mu.Lock()
		defer f.mu.Unlock()
		apply(by)
	}
	locked(1)
	return func() { locked(-1) }
}
