package transport

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

// A SharedReader lets concurrent callers share round trips, and callers of one key share a GET and PTTL. A caller reads directly,
// in its own goroutine, if no other direct read of the key and few of other keys are in progress. Other callers join a
// sharedRead, which a pipeline sends together with the shared reads of other keys.
//
// A reply wakes all callers of a hot key at once, and they tend to come back at once. If the first few each sent a read of
// their own, the rest would wait a whole round trip for a free sender. So no caller reads a key directly while the callers of
// a shared read of that key are waking up, and the pipeline's senders yield to them.
//
// Invariant: a caller joins only a read that has not been sent yet. The server therefore executes the read after the call
// began, and cannot return a value from before a Put or Invalidate that had returned by then. Retries by go-redis only make
// the read later.
type SharedReader struct {
	reader Reader
	// pipeline sends the shared reads. It is separate from the pipeline of the loads, so that large replies do not delay the renewal
	// of claims, and a failed read does not fail queued stores.
	pipeline *Pipeline
	// lastSize is the size of the last value that was read, in bytes. It is the estimate for the next reply.
	lastSize atomic.Int64
	// starting counts the shared reads that have been created but are not in the pipeline yet.
	starting sync.WaitGroup

	mu sync.Mutex
	// direct contains the Redis keys that a caller is reading directly.
	direct map[string]bool
	// unsent contains, by Redis key, the shared read that callers may still join.
	unsent map[string]*sharedRead
	// answered contains, by Redis key, the latest shared read that has finished, until all its callers have woken up.
	answered map[string]*sharedRead
	// stalled counts the unfinished shared reads that are stalled.
	stalled int
	closed  bool
}

// A sharedRead is one GET and PTTL whose result goes to every caller that joined before the commands were sent.
type sharedRead struct {
	// stalled is true if a caller has stopped waiting, and the read has not finished. Later callers then read directly, because
	// the pipeline may be stuck on dead connections, and a caller's deadline does not close those connections.
	// SharedReader.mu guards it.
	stalled bool
	// callers is the number of calls that have joined the read and not returned. SharedReader.mu guards it.
	callers int
	// done is closed when record and err are set.
	done   chan struct{}
	record Record
	err    error
}

// A readRole says how a caller of SharedReader.Read gets its result.
type readRole uint8

const (
	readsFirst    readRole = iota // reads directly; callers that arrive meanwhile share a read
	readsUnshared                 // reads directly, because the reader is closed or the shared read is stalled
	startsShared                  // puts a new shared read into the pipeline and waits for the result
	joinsShared                   // waits for the result of a shared read that another caller started
)

// maxDirect is the number of direct reads in progress from which reads of further keys share round trips. Below that, a
// connection of its own is faster for a read than waiting for a batch.
const maxDirect = 8

// minReadSize is the least reply size assumed for a shared read. It limits a round trip to firstChunkSize reads, in case the
// values are much larger than the last value that was read.
const minReadSize = maxRequestBytes / firstChunkSize

// NewSharedReader returns a SharedReader that reads as r does. The caller must call [SharedReader.Close].
func NewSharedReader(r Reader) *SharedReader {
	p := NewPipeline(r.shards)
	p.yields = true
	return &SharedReader{
		reader:   r,
		pipeline: p,
		direct:   make(map[string]bool),
		unsent:   make(map[string]*sharedRead),
		answered: make(map[string]*sharedRead),
	}
}

// Read returns the value of a key and its TTL, as the data server had them at some time during the call. The caller owns the
// returned bytes.
func (r *SharedReader) Read(ctx context.Context, key string) (Record, error) {
	if ctx.Err() != nil {
		return Record{}, layer.EndOf(ctx)
	}
	role, s := r.assignRole(key)
	switch role {
	case readsFirst:
		defer r.endDirect(key)
		fallthrough
	case readsUnshared:
		rec, err := r.reader.Read(ctx, key)
		r.lastSize.Store(int64(len(rec.Blob)))
		return rec, err
	case startsShared:
		r.start(ctx, key, s)
	case joinsShared:
	}
	defer r.leave(key, s)
	select {
	case <-s.done:
		rec := s.record
		rec.Blob = bytes.Clone(rec.Blob) // a codec such as Raw returns these bytes to the caller, who may modify them
		return rec, s.err
	case <-ctx.Done():
		r.stall(s)
		return Record{}, fmt.Errorf("waiting for the cache's Redis server: %w", layer.EndOf(ctx))
	}
}

// assignRole registers a caller of key. It returns the shared read to wait for, or nil if the caller reads directly.
func (r *SharedReader) assignRole(key string) (readRole, *sharedRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.unsent[key]
	switch {
	case r.closed, s != nil && s.stalled:
		return readsUnshared, nil
	case s != nil:
		s.callers++
		return joinsShared, s
	case !r.direct[key] && r.answered[key] == nil && !r.batchesOtherKeys():
		r.direct[key] = true
		return readsFirst, nil
	}
	s = &sharedRead{callers: 1, done: make(chan struct{})}
	r.unsent[key] = s
	r.starting.Add(1)
	return startsShared, s
}

// batchesOtherKeys reports whether the first read of a key goes into the pipeline too. Large values do not, because they gain
// nothing from sharing a round trip, and would delay the other replies. The caller holds mu.
func (r *SharedReader) batchesOtherKeys() bool {
	return len(r.direct) >= maxDirect && r.stalled == 0 && r.lastSize.Load() <= minReadSize
}

// stall records that a caller has stopped waiting for s.
func (r *SharedReader) stall(s *sharedRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !s.stalled && !isClosed(s.done) {
		s.stalled = true
		r.stalled++
	}
}

func (r *SharedReader) endDirect(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.direct, key)
}

// start puts s into the pipeline without waiting for the reply. ctx bounds only the search for the key's Cluster server. The
// read itself is not canceled with ctx, because other callers may be waiting for it.
func (r *SharedReader) start(ctx context.Context, key string, s *sharedRead) {
	defer r.starting.Done()
	var cmds readCommands
	r.pipeline.enqueue(serverOf(ctx, r.reader.client, key), Request{
		Ctx:  context.WithoutCancel(ctx),
		Key:  key,
		Size: max(int(r.lastSize.Load()), minReadSize),
		Add: func(ctx context.Context, to redis.Pipeliner) {
			r.seal(key, s)
			cmds = r.reader.addRead(ctx, to, key)
		},
		Done: func(err error) {
			if err == nil {
				s.record, s.err = cmds.record(nil)
				r.lastSize.Store(int64(len(s.record.Blob)))
			} else {
				r.seal(key, s) // the pipeline may have dropped the request without calling add
				s.err = err
			}
			r.finish(key, s)
		},
	})
}

// seal stops further callers from joining s.
func (r *SharedReader) seal(key string, s *sharedRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unsent[key] == s {
		delete(r.unsent, key)
	}
}

// finish wakes the callers of s, whose result is set.
func (r *SharedReader) finish(key string, s *sharedRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.callers > 0 {
		r.answered[key] = s
	}
	if s.stalled {
		s.stalled = false
		r.stalled--
	}
	close(s.done)
}

// leave deregisters a caller of s.
func (r *SharedReader) leave(key string, s *sharedRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.callers--; s.callers == 0 && r.answered[key] == s {
		delete(r.answered, key)
	}
}

// Close waits until all shared reads have finished. Later callers read directly, which starts no goroutine.
func (r *SharedReader) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.starting.Wait()
	r.pipeline.Close()
}
