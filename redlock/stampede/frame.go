package stampede

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// A frame is a value as the data server stores it:
//
//	byte  0      version
//	byte  1      flags
//	bytes 2-9    mark: identifies the load or the Put that produced the value
//	bytes 10-17  how long it is fresh, in milliseconds
//	bytes 18-25  how long it is kept, in milliseconds
//	bytes 26-33  how long the load took, in microseconds
//	the rest     payload
//
// Integers are big-endian. The age of a value is its total lifetime (bytes 18-25) minus its remaining TTL on the server, so
// no client's clock matters. The Lua scripts tell two values apart by their marks.
type frame struct {
	// absent is true if the source has no value for the key (negative caching).
	absent bool
	// mark is the fencing token of the load, or a random number with randomMark set.
	mark uint64
	// fresh is how long the value is fresh after it was stored.
	fresh time.Duration
	// hard is the total lifetime of the value: the TTL with which it was stored.
	hard time.Duration
	// delta is how long the load took.
	delta   time.Duration
	payload []byte
}

const (
	frameVersion = 1
	flagAbsent   = 1
	frameDelta   = 26 // byte offset of frame.delta
	frameHeader  = 34

	// randomMark is the bit that distinguishes a random mark from a fencing token. Marks are random for values that were
	// put, or loaded without a lease.
	randomMark = 1 << 63
)

var errFrame = errors.New("the stored value was not written by package stampede")

func (f frame) encode() []byte {
	out := make([]byte, frameHeader, frameHeader+len(f.payload))
	out[0] = frameVersion
	if f.absent {
		out[1] = flagAbsent
	}
	binary.BigEndian.PutUint64(out[2:], f.mark)
	binary.BigEndian.PutUint64(out[10:], uint64(max(f.fresh.Milliseconds(), 0)))
	binary.BigEndian.PutUint64(out[18:], uint64(max(f.hard.Milliseconds(), 0)))
	binary.BigEndian.PutUint64(out[frameDelta:], uint64(max(f.delta.Microseconds(), 0)))
	return append(out, f.payload...)
}

func decodeFrame(data []byte) (frame, error) {
	if len(data) < frameHeader {
		return frame{}, fmt.Errorf("%w: %d bytes, want at least %d", errFrame, len(data), frameHeader)
	}
	if data[0] != frameVersion || data[1]&^flagAbsent != 0 {
		return frame{}, fmt.Errorf("%w: version %d with flags %#x, want version %d", errFrame, data[0], data[1], frameVersion)
	}
	return frame{
		absent:  data[1]&flagAbsent != 0,
		mark:    binary.BigEndian.Uint64(data[2:]),
		fresh:   readDuration(data[10:], time.Millisecond),
		hard:    readDuration(data[18:], time.Millisecond),
		delta:   readDuration(data[frameDelta:], time.Microsecond),
		payload: data[frameHeader:],
	}, nil
}

// readDuration reads a duration. A number that would overflow is clamped to the longest time.Duration.
func readDuration(data []byte, unit time.Duration) time.Duration {
	n := binary.BigEndian.Uint64(data)
	return time.Duration(min(n, uint64(math.MaxInt64/int64(unit)))) * unit
}

// markOf returns the raw bytes of an encoded frame's mark (the ID of the load or Put that stored it), as the Lua scripts
// read them, or the empty string if there is no value.
func markOf(data []byte) string {
	if len(data) <= 2 {
		return ""
	}
	return string(data[2:min(len(data), 10)])
}

// tokenOf returns the fencing token in a frame's mark, or 0 if the mark is a random number instead of a token.
func tokenOf(mark uint64) uint64 {
	if mark&randomMark != 0 {
		return 0
	}
	return mark
}
