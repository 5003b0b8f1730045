package transport

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/stampede/internal/format"
)

// A Reader reads values and their TTLs in the caller's goroutine. See SharedReader for concurrent reads.
type Reader struct {
	client redis.UniversalClient
	shards Shards
	// ChecksTTL makes each read find out whether the TTL belongs to the value, at the cost of a third command. The local tier
	// needs that, because a copy must not outlive its own TTL.
	ChecksTTL bool
}

// NewReader returns a Reader that reports its round trips to s.
func NewReader(s Shards) Reader { return Reader{client: s.client, shards: s} }

// A Record is what the data server has for a key.
type Record struct {
	// Blob is the encoded frame, or nil if the key has no value.
	Blob []byte
	// TTL is the value's remaining TTL. It is -1 if the key never expires, and another negative number if the key
	// expired between GET and PTTL.
	TTL time.Duration
	// Replaced is true if the value was replaced or deleted during the read, so that ttl may be another value's. It is set only
	// with Reader.ChecksTTL.
	Replaced bool
}

// Read returns a value and its TTL in one round trip. The two commands are not atomic: if the value is replaced between
// them, the old value comes with the TTL of the new value, and looks younger than it is.
func (r Reader) Read(ctx context.Context, key string) (Record, error) {
	pipe := r.client.Pipeline()
	cmds := r.addRead(ctx, pipe, key)
	sent := r.shards.Epoch()
	_, err := redisscript.Exec(ctx, r.client, pipe)
	rec, err := cmds.record(err)
	r.shards.Observe(ctx, sent, key, err)
	return rec, err
}

const (
	// firstChunkSize is how many values ReadMany requests in its first round trip. The sizes of the returned values
	// determine how many it requests next.
	firstChunkSize = 64
	// maxValues and maxValueBytes limit one round trip of ReadMany. The server has to keep the whole reply in memory.
	maxValues     = 1000
	maxValueBytes = 4 << 20
)

// ReadMany reads many values in few round trips.
func (r Reader) ReadMany(ctx context.Context, keys []string) ([]Record, []error) {
	records, errs := make([]Record, 0, len(keys)), make([]error, 0, len(keys))
	for next := firstChunkSize; len(records) < len(keys); {
		chunk := keys[len(records):min(len(records)+next, len(keys))]
		found, failed := r.readChunk(ctx, chunk)
		records, errs = append(records, found...), append(errs, failed...)
		size := 0
		for _, rec := range found {
			size += len(rec.Blob)
		}
		next = min(max(maxValueBytes*len(chunk)/(size+1), 1), maxValues)
		if slices.ContainsFunc(failed, func(err error) bool { return IsNoReply(err) && !isSkipped(err) }) {
			next = len(keys) // request all the rest at once: each further round trip would also time out
		}
	}
	return records, errs
}

// readChunk reads values in one round trip for each shard that has some of them and is not skipped.
func (r Reader) readChunk(ctx context.Context, keys []string) ([]Record, []error) {
	pipe := r.client.Pipeline()
	records, errs := make([]Record, len(keys)), make([]error, len(keys))
	cmds := make([]readCommands, len(keys))
	for i, key := range keys {
		if errs[i] = r.shards.Skips(key); errs[i] == nil {
			cmds[i] = r.addRead(ctx, pipe, key)
		}
	}
	sent := r.shards.Epoch()
	_, err := redisscript.Exec(ctx, r.client, pipe)
	for i := range keys {
		if errs[i] == nil {
			records[i], errs[i] = cmds[i].record(err)
		}
	}
	r.shards.observeAll(ctx, sent, keys, errs)
	return records, errs
}

// readCommands are the commands of one read. mark is nil without Reader.ChecksTTL.
type readCommands struct {
	value, mark *redis.StringCmd
	ttl         *redis.DurationCmd
}

// addRead adds the read of a Redis key to a pipeline.
func (r Reader) addRead(ctx context.Context, to redis.Pipeliner, key string) readCommands {
	cmds := readCommands{value: to.Get(ctx, key), ttl: to.PTTL(ctx, key)}
	if r.ChecksTTL {
		cmds.mark = to.GetRange(ctx, key, 2, 9)
	}
	return cmds
}

// record converts the replies into a record. pipeErr is the error of the whole pipeline. It matters if
// the server rejected the connection: the commands then have empty replies and no errors of their own.
func (c readCommands) record(pipeErr error) (Record, error) {
	var r Record
	blob, err := c.value.Bytes()
	switch {
	case errors.Is(err, redis.Nil):
	case err != nil:
		return r, err
	case len(blob) == 0 && pipeErr != nil:
		return r, pipeErr
	default:
		r.Blob = blob
	}
	if err := c.ttl.Err(); err != nil {
		return r, err
	}
	r.TTL, r.Replaced = c.ttl.Val(), c.mark != nil && c.mark.Val() != format.MarkOf(blob)
	return r, nil
}
