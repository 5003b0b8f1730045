package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// A Frame is a value as the data server stores it:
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
type Frame struct {
	// Absent is true if the source has no value for the key (negative caching).
	Absent bool
	// Mark is the fencing token of the load, or a random number with RandomMark set.
	Mark uint64
	// Fresh is how long the value is fresh after it was stored.
	Fresh time.Duration
	// Hard is the total lifetime of the value: the TTL with which it was stored.
	Hard time.Duration
	// Delta is how long the load took.
	Delta   time.Duration
	Payload []byte
}

const (
	frameVersion = 1
	flagAbsent   = 1
	frameDelta   = 26 // byte offset of Frame.Delta
	frameHeader  = 34

	// RandomMark is the bit that distinguishes a random mark from a fencing token. Marks are random for values that were
	// put, or loaded without a lease.
	RandomMark = 1 << 63
)

var errFrame = errors.New("the stored value was not written by package format")

// Encode returns the frame as the data server stores it.
func (f Frame) Encode() []byte {
	out := make([]byte, frameHeader, frameHeader+len(f.Payload))
	out[0] = frameVersion
	if f.Absent {
		out[1] = flagAbsent
	}
	binary.BigEndian.PutUint64(out[2:], f.Mark)
	binary.BigEndian.PutUint64(out[10:], uint64(max(f.Fresh.Milliseconds(), 0)))
	binary.BigEndian.PutUint64(out[18:], uint64(max(f.Hard.Milliseconds(), 0)))
	binary.BigEndian.PutUint64(out[frameDelta:], uint64(max(f.Delta.Microseconds(), 0)))
	return append(out, f.Payload...)
}

// DecodeFrame decodes a stored value. The payload shares its memory with data.
func DecodeFrame(data []byte) (Frame, error) {
	if len(data) < frameHeader {
		return Frame{}, fmt.Errorf("%w: %d bytes, want at least %d", errFrame, len(data), frameHeader)
	}
	if data[0] != frameVersion || data[1]&^flagAbsent != 0 {
		return Frame{}, fmt.Errorf("%w: version %d with flags %#x, want version %d", errFrame, data[0], data[1], frameVersion)
	}
	return Frame{
		Absent:  data[1]&flagAbsent != 0,
		Mark:    binary.BigEndian.Uint64(data[2:]),
		Fresh:   readDuration(data[10:], time.Millisecond),
		Hard:    readDuration(data[18:], time.Millisecond),
		Delta:   readDuration(data[frameDelta:], time.Microsecond),
		Payload: data[frameHeader:],
	}, nil
}

// readDuration reads a duration. A number that would overflow is clamped to the longest time.Duration.
func readDuration(data []byte, unit time.Duration) time.Duration {
	n := binary.BigEndian.Uint64(data)
	return time.Duration(min(n, uint64(math.MaxInt64/int64(unit)))) * unit
}

// MarkOf returns the raw bytes of an encoded frame's mark (the ID of the load or Put that stored it), as the Lua scripts
// read them, or the empty string if there is no value.
func MarkOf(data []byte) string {
	if len(data) <= 2 {
		return ""
	}
	return string(data[2:min(len(data), 10)])
}

// TokenOf returns the fencing token in a frame's mark, or 0 if the mark is a random number instead of a token.
func TokenOf(mark uint64) uint64 {
	if mark&RandomMark != 0 {
		return 0
	}
	return mark
}
