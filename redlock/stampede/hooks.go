package stampede

import (
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// Hooks are callbacks for the events of a Cache. Each may be nil. Hooks may run concurrently, and must not call the Cache.
//
// An event in the goroutine of a call, such as a hit, is reported in that goroutine, and delays the call. A load or a wait, which
// callers share, reports its events in the background, and waits at most 100 ms for each hook. Failed renewals and subscriptions are
// reported in the background, in order, and delay nothing. [Cache.Close] waits for all hooks.
type Hooks struct {
	// Hit is called when a call gets a fresh value without waiting.
	Hit func(HitEvent)
	// Stale is called when a call gets an expired value.
	Stale func(StaleEvent)
	// Wait is called when this process starts to wait for a load in another process.
	Wait func(WaitEvent)
	// Load is called when a load in this process finishes.
	Load func(LoadEvent)
	// Takeover is called when this process loads after waiting for another process that did not deliver a value.
	Takeover func(TakeoverEvent)
	// Fenced is called when a value was not stored because its loader had lost the right to store it; see [ErrFenced].
	Fenced func(FencedEvent)
	// Error is called when an operation fails. Callers might not notice the failure, or might get a value that is not
	// cached. Without this hook, the Cache logs warnings, at most one a minute, for failures of the data server and the lock
	// nodes, for values that the codec cannot handle, and for loads that fail or hang while callers get a stale value; see
	// [WithLogger].
	Error func(ErrorEvent)
}

// A HitEvent describes a fresh value that was served.
type HitEvent struct {
	// Key is the cache key.
	Key string
	// Age is how long ago the value was stored.
	Age time.Duration
	// Local reports whether the value came from the memory of this process; see [WithLocal].
	Local bool
}

// A StaleEvent describes an expired value that was served.
type StaleEvent struct {
	// Key is the cache key.
	Key string
	// Age is how long ago the value was stored.
	Age time.Duration
	// Err is the reason why no fresh value could be loaded. It matches [context.DeadlineExceeded] if the call could not wait
	// any longer. It is nil if the call did not wait at all, because a reload runs in the background.
	Err error
}

// A WaitEvent names the key that another process is loading.
type WaitEvent struct {
	// Key is the cache key.
	Key string
}

// A LoadEvent describes a finished load.
type LoadEvent struct {
	// Key is the cache key.
	Key string
	// Token is the fencing token of the load; see [Load].
	Token uint64
	// Took is how long the loader ran.
	Took time.Duration
	// Err is the loader's error, or the reason why the load was canceled.
	Err error
}

// A TakeoverEvent describes a load that this process took over because another process did not deliver the value.
type TakeoverEvent struct {
	// Key is the cache key.
	Key string
	// Token is the fencing token of the load; see [Load].
	Token uint64
	// Waited is how long this process waited before it took over.
	Waited time.Duration
}

// A FencedEvent names a value that was not stored.
type FencedEvent struct {
	// Key is the cache key.
	Key string
	// Token is the fencing token of the load; see [Load].
	Token uint64
}

// An ErrorEvent describes an operation that failed.
type ErrorEvent struct {
	// Key is the cache key. It is empty if the data server has refused the subscriptions of [WithLocal].
	Key string
	// Op is the operation that failed: "read", "lock", "claim", "renew", "store", "fail", "release", "decode", "load" or "subscribe".
	Op string
	// Err is the reason for the failure.
	Err error
}

// reportError calls the Error hook, unless err is nil.
func (h Hooks) reportError(key, op string, err error) {
	if err != nil {
		layer.CallHook(h.Error, ErrorEvent{Key: key, Op: op, Err: err})
	}
}

// reportLater queues a call of the Error hook, for a goroutine that serves all keys and so must not wait at all.
func (c *Cache[V]) reportLater(key, op string, err error) {
	c.queuedErrors.Add(&c.hookCalls, func() { c.cfg.hooks.reportError(key, op, err) })
}
