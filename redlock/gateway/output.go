package gateway

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	// flushSize is the buffer size at which replies are sent, even if more pipelined commands are waiting.
	flushSize = 16 << 10
	// keepBuffer is the capacity of the largest reply buffer that is kept for reuse after a flush.
	keepBuffer = 4 << 10
	// partSize is the size of the chunks in which a long reply is buffered; see output.parts.
	partSize = 64 << 10
)

// An output buffers the replies that a connection has yet to send. The memory of parts always counts against the budget in
// Gateway.replies. The memory of out counts only during a flush, and only if out is larger than partSize.
type output struct {
	// parts holds full chunks of long replies. They are sent before out.
	parts [][]byte
	// out is the buffer to which replies are appended.
	out []byte

	// flushes counts the flushes, so that longReply.undo can detect that a reply was partly sent.
	flushes int
	// deadlineSet is when the write deadline was last set.
	deadlineSet time.Time
}

// A replyMemory is the memory budget for the large replies of all connections. With the default limit, four clients that
// each request 200 MB and never read make the process grow from 18 MB to 288 MB.
type replyMemory struct {
	used  atomic.Int64
	limit int64
}

// take reserves n bytes, and reports whether they fit within the limit.
func (m *replyMemory) take(n int) bool {
	if m.used.Add(int64(n)) <= m.limit {
		return true
	}
	m.free(n)
	return false
}

func (m *replyMemory) free(n int) { m.used.Add(-int64(n)) }

// flush sends the buffered replies.
func (c *conn) flush() error {
	if len(c.out) == 0 && len(c.parts) == 0 {
		return nil
	}
	if size := cap(c.out); size > partSize {
		if !c.g.replies.take(size) {
			return c.flushBy(time.Now().Add(min(c.g.cfg.write, c.g.cfg.data)))
		}
		defer c.g.replies.free(size)
	}
	// Setting a deadline has a cost, so it is refreshed only after a quarter of the write timeout has passed. A write thus
	// has at least three quarters of the timeout.
	if now := time.Now(); now.Sub(c.deadlineSet) > c.g.cfg.write/4 {
		if err := c.nc.SetWriteDeadline(now.Add(c.g.cfg.write)); err != nil {
			return err
		}
		c.deadlineSet = now
	}
	return c.flushNow()
}

// flushBy sends the buffered replies with the given write deadline. It is used when the reply memory is exhausted.
func (c *conn) flushBy(deadline time.Time) error {
	c.deadlineSet = time.Time{} // makes the next flush restore the normal deadline
	return errors.Join(c.nc.SetWriteDeadline(deadline), c.flushNow())
}

// flushNow sends the buffered replies without changing the write deadline.
func (c *conn) flushNow() error {
	c.flushes++
	for i, part := range c.parts {
		if _, err := c.nc.Write(part); err != nil {
			return err
		}
		c.parts[i] = nil
		c.g.replies.free(cap(part))
	}
	c.parts = nil
	_, err := c.nc.Write(c.out)
	if c.out = c.out[:0]; cap(c.out) > keepBuffer {
		c.out = nil
	}
	return err
}

// dropFrom discards c.parts[i:] and returns their memory to the budget.
func (c *conn) dropFrom(i int) {
	for _, part := range c.parts[i:] {
		c.g.replies.free(cap(part)) // a part that was already sent is nil, and frees nothing
	}
	c.parts = c.parts[:i]
}

// A longReply copies a reply of the data server into a connection's output without decoding it. It implements [io.Writer] and
// [io.ReaderFrom], which avoids intermediate copies.
type longReply struct {
	c *conn
	// parts, length and flushes record len(c.parts), len(c.out) and c.flushes at the start of the reply, for undo.
	parts, length, flushes int
	// begun is true once the first line of the reply has been written.
	begun bool
	// deadline is when the data server must have sent the whole reply.
	deadline time.Time
}

func (c *conn) beginReply(deadline time.Time) *longReply {
	return &longReply{c: c, parts: len(c.parts), length: len(c.out), flushes: c.flushes, deadline: deadline}
}

// makeRoom ensures that c.out has space for more of the reply. A full buffer is moved to c.parts, or flushed if the reply
// memory is exhausted. That flush must finish by r.deadline, so a client that does not read gets only the data timeout.
func (r *longReply) makeRoom() error {
	c := r.c
	if len(c.out) > partSize-keepBuffer {
		if c.g.replies.take(cap(c.out)) {
			c.parts, c.out = append(c.parts, c.out), make([]byte, 0, partSize)
		} else if err := c.flushBy(r.deadline); err != nil {
			return err
		}
	}
	c.out = slices.Grow(c.out, keepBuffer)
	return nil
}

// undo removes the reply from the output. It returns false, and removes nothing, if part of the reply may already have been
// sent.
func (r *longReply) undo() bool {
	if r.c.flushes != r.flushes {
		return false
	}
	if len(r.c.parts) > r.parts {
		r.c.out = r.c.parts[r.parts]
		r.c.dropFrom(r.parts)
	}
	r.c.out = r.c.out[:r.length]
	return true
}

// A dataError is an error reply of the data server.
type dataError string

func (e dataError) Error() string { return string(e) }

// RedisError marks the error as a server reply, so that go-redis keeps using its connection to the data server.
func (dataError) RedisError() {}

// Write receives the protocol lines of the reply. If the reply is an error reply, Write returns it as a dataError.
func (r *longReply) Write(p []byte) (int, error) {
	if !r.begun && len(p) > 0 && p[0] == '-' {
		return 0, dataError(p[1:])
	}
	r.begun = true
	if err := r.makeRoom(); err != nil {
		return 0, err
	}
	r.c.out = appendLine(r.c.out, p, r.c.protocol)
	return len(p), nil
}

// appendLine appends the header line of a RESP value, converted to the client's protocol version. The data server may use the
// other version, and the versions differ in two ways here: only RESP3 has maps, and only RESP3 has a single null type.
func appendLine(out, line []byte, version int) []byte {
	null := string(line) == "$-1" || string(line) == "*-1"
	switch {
	case version == 3 && null:
		return append(out, '_')
	case version == 3:
	case string(line) == "_":
		return append(out, "$-1"...)
	case bytes.HasPrefix(line, []byte("%")):
		pairs, _ := strconv.ParseInt(string(line[1:]), 10, 64) // error ignored: go-redis parses the same number and reports it
		return strconv.AppendInt(append(out, '*'), 2*pairs, 10)
	}
	return append(out, line...)
}

// ReadFrom receives the contents of a bulk string in the reply.
func (r *longReply) ReadFrom(src io.Reader) (n int64, err error) {
	for {
		if err := r.makeRoom(); err != nil {
			return n, err
		}
		out := r.c.out
		some, err := src.Read(out[len(out):cap(out)])
		r.c.out, n = out[:len(out)+some], n+int64(some)
		if err == io.EOF {
			return n, nil
		}
		if err != nil {
			return n, err
		}
	}
}
