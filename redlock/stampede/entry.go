package stampede

import "time"

// An Entry is a value and its origin. Callers of one process that shared a load share the loaded value, and with [WithLocal] so
// do the callers of hits: treat any memory that Value refers to as read-only, or copy it.
type Entry[V any] struct {
	Value V
	// Token is the fencing token of the lease under which the value was loaded, see [Load]. It is 0 for values that
	// were put, or loaded without a lease.
	Token uint64
	// Age is how long ago the value was stored.
	Age time.Duration
	// Source says where the value came from.
	Source Source
}

// A Source is where a value came from.
type Source uint8

const (
	// Hit means that the data server, or the memory of [WithLocal], had a fresh value.
	Hit Source = iota + 1
	// Stale means that the stored value, or its copy in memory, had expired, and was served anyway.
	Stale
	// Loaded means that this call's loader returned the value.
	Loaded
	// Waited means that another caller, in this or another process, loaded the value while this call waited.
	Waited
)

// String returns the name of the source, such as "hit".
func (s Source) String() string {
	switch s {
	case Hit:
		return "hit"
	case Stale:
		return "stale"
	case Loaded:
		return "loaded"
	case Waited:
		return "waited"
	}
	return "unknown"
}
