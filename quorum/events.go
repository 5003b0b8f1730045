package quorum

import "sync"

// events queues the Observer's callbacks and runs them in a separate goroutine, because the goroutines that detect events
// also deliver replies and must not block. The zero value is ready to use.
type events struct {
	mu      sync.Mutex
	queue   []func()
	running bool
}

// notify queues f to run in the events goroutine, after all callbacks queued before. The caller must be counted in e.calls
// or e.work, which Close waits for.
func (e *Engine) notify(f func()) {
	e.events.mu.Lock()
	defer e.events.mu.Unlock()
	e.events.queue = append(e.events.queue, f)
	if !e.events.running {
		e.events.running = true
		e.spawn(e.notifyAll)
	}
}

func (e *Engine) notifyAll() {
	for {
		e.events.mu.Lock()
		queue := e.events.queue
		e.events.queue = nil
		e.events.running = len(queue) > 0
		e.events.mu.Unlock()
		if len(queue) == 0 {
			return
		}
		for _, f := range queue {
			f()
		}
	}
}
