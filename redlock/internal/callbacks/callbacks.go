// Package callbacks runs user-supplied hooks and loggers in the background, on behalf of goroutines that must not block,
// such as the goroutines that renew leases.
//
// A [Queue] calls its functions one at a time, in the order in which they were added, and drops none. It has no size
// limit, so it grows while the functions are slower than the events that they report. A function that panics or exits its goroutine
// is logged, and does not affect the others.
package callbacks

import (
	"log/slog"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/internal/usercode"
)

// A Queue calls functions in order, in a goroutine that exists only while there is something to call. Its zero value is
// ready to use. All methods may be called from several goroutines, and from the queued functions.
type Queue struct {
	mu      sync.Mutex
	pending []func()
	// busy is true while a goroutine calls the pending functions, and while the queue is paused.
	busy bool
}

// Add queues f and returns at once. If the queue needs a goroutine, Add starts one in g.
func (q *Queue) Add(g *Group, f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append(q.pending, f)
	if !q.busy {
		q.busy = true
		q.start(g)
	}
}

// TryPause pauses the queue if it is idle, and reports whether it did. The caller may then call a function in its own
// goroutine without breaking the order, and must call Resume afterwards.
func (q *Queue) TryPause() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	idle := !q.busy
	q.busy = true
	return idle
}

// Resume undoes TryPause. Functions that were added during the pause are called by a goroutine in g.
func (q *Queue) Resume(g *Group) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy = len(q.pending) > 0; q.busy {
		q.start(g)
	}
}

// AddIfBusy queues f behind the functions that have not returned yet. If the queue is idle, it drops f and returns false.
func (q *Queue) AddIfBusy(f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy {
		q.pending = append(q.pending, f)
	}
	return q.busy
}

// Flush waits until the functions that were added before have returned, but no longer than timeout.
func (q *Queue) Flush(timeout time.Duration) {
	flushed := make(chan struct{})
	if q.AddIfBusy(func() { close(flushed) }) {
		await(flushed, timeout)
	}
}

func await(done <-chan struct{}, timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
}

// Len returns the number of functions that wait to be called.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.pending)
}

// start starts the goroutine that calls the pending functions.
func (q *Queue) start(g *Group) {
	g.Go(func() {
		drained := false
		defer func() {
			if !drained { // a function has called runtime.Goexit
				q.start(g)
			}
		}()
		for f := q.next(); f != nil; f = q.next() {
			g.run(f)
		}
		drained = true
	})
}

// next removes and returns the oldest function. If there is none, the queue becomes idle.
func (q *Queue) next() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending) == 0 {
		q.pending, q.busy = nil, false
		return nil
	}
	f := q.pending[0]
	q.pending[0], q.pending = nil, q.pending[1:]
	return f
}

// A Group tracks the goroutines of any number of queues, so that their owner can wait for them. Unlike a
// [sync.WaitGroup], a Group may grow at any time, also during Wait. Its zero value is ready to use.
type Group struct {
	// Log receives the faults of the functions. If it is nil, the default logger of package slog is used.
	Log *slog.Logger

	mu      sync.Mutex
	running int
	// warned is true once isFull has logged its warning.
	warned bool
	// idle is closed when running drops to 0. It is nil while no goroutine is in Wait.
	idle chan struct{}
}

// Patience is how long the library waits for a hook that runs in another goroutine. It is long enough that a quick hook has seen an
// event before the library goes on, and short enough that a slow hook holds nothing up.
const Patience = 100 * time.Millisecond

// maxGoroutines is the size of a group from which Hook drops events. Each call of a hook that blocks keeps a goroutine.
const maxGoroutines = 10_000

// Call calls f in a goroutine of the group, and waits for it, but no longer than [Patience].
func (g *Group) Call(f func()) {
	ended := make(chan struct{})
	g.Go(func() {
		defer close(ended)
		g.run(f)
	})
	await(ended, Patience)
}

// Hook returns a function that calls hook as [Group.Call] does, or nil if hook is nil. The function drops its event if the group
// is full.
func Hook[E any](g *Group, hook func(E)) func(E) {
	if hook == nil {
		return nil
	}
	return func(event E) {
		if !g.isFull() {
			g.Call(func() { hook(event) })
		}
	}
}

// isFull reports whether the group has maxGoroutines goroutines, and logs a warning the first time.
func (g *Group) isFull() bool {
	g.mu.Lock()
	full := g.running >= maxGoroutines
	warn := full && !g.warned
	g.warned = g.warned || full
	g.mu.Unlock()
	if warn {
		g.Go(func() {
			usercode.Logger(g.Log).Warn("redlock: so many calls of hooks have not returned that events are dropped", "calls", maxGoroutines)
		})
	}
	return full
}

// run calls f in the current goroutine.
func (g *Group) run(f func()) {
	usercode.Func{Name: "redlock: a hook", Log: g.Log}.Run(func() error { f(); return nil }, func(error) {})
}

// Go calls f in a goroutine of the group.
func (g *Group) Go(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running++
	go func() {
		defer g.done()
		f()
	}()
}

func (g *Group) done() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.running--; g.running == 0 && g.idle != nil {
		close(g.idle)
		g.idle = nil
	}
}

// Wait blocks until no goroutine of the group runs.
func (g *Group) Wait() {
	g.mu.Lock()
	if g.running > 0 && g.idle == nil {
		g.idle = make(chan struct{})
	}
	idle := g.idle
	g.mu.Unlock()
	if idle != nil {
		<-idle
	}
}

// InBackground is implemented by an option of package redlock that embeds [Background]. The lock then calls the hooks that
// would run in the caller's goroutine with [Group.Call].
type InBackground interface{ hooksInBackground() }

// Background implements [InBackground].
type Background struct{}

func (Background) hooksInBackground() {}
