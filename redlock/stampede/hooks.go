package stampede

import (
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// Hooks are called when something happens. Each may be nil. They run in the goroutine where it happens, several
// possibly at the same time, and delay the call or load that they report. They never delay the renewal of a claim: failed
// renewals are reported in the background, in order. Hooks must not call the Cache.
type Hooks struct {
	// Hit: a call got a fresh value without waiting.
	Hit func(HitEvent)
	// Stale: a call got an expired value.
	Stale func(StaleEvent)
	// Wait: this process starts to wait for the load of another one.
	Wait func(WaitEvent)
	// Load: a load of this process has ended.
	Load func(LoadEvent)
	// Takeover: this process loads after waiting for another one, which has not delivered a value.
	Takeover func(TakeoverEvent)
	// Fenced: a value was not stored, because its claim was no longer valid.
	Fenced func(FencedEvent)
	// Error: an operation failed. Callers may not notice, or get a value that is not cached. Without this hook, faults of
	// the data node and of the lock nodes are warnings in the log, at most one a minute, and so are loads that fail while
	// callers get an old value; see [WithLogger].
	Error func(ErrorEvent)
}

// A HitEvent describes a fresh value that was served.
type HitEvent struct {
	Key string
	Age time.Duration
}

// A StaleEvent describes an expired value that was served.
type StaleEvent struct {
	Key string
	Age time.Duration
	Err error // why there is no fresh value; nil if one is being loaded
}

// A WaitEvent names the key that another process is loading.
type WaitEvent struct{ Key string }

// A LoadEvent describes a load that has ended.
type LoadEvent struct {
	Key   string
	Token uint64        // see [Load]
	Took  time.Duration // of the loader
	Err   error         // of the loader, or why the load was cancelled
}

// A TakeoverEvent describes a load that another process was expected to finish.
type TakeoverEvent struct {
	Key    string
	Token  uint64
	Waited time.Duration
}

// A FencedEvent names a value that was not stored.
type FencedEvent struct {
	Key   string
	Token uint64
}

// An ErrorEvent describes an operation that failed.
type ErrorEvent struct {
	Key string
	Op  string // the operation: "read", "lock", "claim", "renew", "store", "fail", "release", "decode", "load"
	Err error
}

// reportError does nothing if err is nil.
func (h Hooks) reportError(key, op string, err error) {
	if err != nil {
		layer.CallHook(h.Error, ErrorEvent{Key: key, Op: op, Err: err})
	}
}
