package fakeredis

import (
	"strconv"
	"strings"
)

// A Reply is the reply of a command or a script: one of the types below.
type Reply interface {
	// encode appends the reply to b, in the given version of RESP.
	encode(b []byte, protocol int) []byte
}

type (
	// Status is a simple string, such as OK.
	Status string
	// Bulk is a string.
	Bulk string
	// Integer is a number.
	Integer int64
	// Double is a number that may have a fraction.
	Double float64
	// Null means that there is no value.
	Null struct{}
	// Array is a list of replies.
	Array []Reply
	// Fault is an error. Its first word is an error code, such as ERR.
	Fault string

	// pairs is a map, as alternating keys and values.
	pairs []Reply
	// pushed is a list that has a type of its own in RESP3, because it may arrive without a request.
	pushed []Reply
)

const ok = Status("OK")

// bulkIf returns the text if there is one, and Null otherwise.
func bulkIf(text string, exists bool) Reply {
	if !exists {
		return Null{}
	}
	return Bulk(text)
}

func line(b []byte, kind byte, text string) []byte {
	return append(append(append(b, kind), text...), '\r', '\n')
}

func head(b []byte, kind byte, n int64) []byte {
	return append(strconv.AppendInt(append(b, kind), n, 10), '\r', '\n')
}

func (r Status) encode(b []byte, _ int) []byte { return line(b, '+', string(r)) }

func (r Bulk) encode(b []byte, _ int) []byte {
	return append(append(head(b, '$', int64(len(r))), r...), '\r', '\n')
}

func (r Integer) encode(b []byte, _ int) []byte { return head(b, ':', int64(r)) }

func (r Double) encode(b []byte, protocol int) []byte {
	if protocol == 2 {
		return Bulk(numberText(float64(r))).encode(b, protocol)
	}
	return line(b, ',', numberText(float64(r)))
}

func (Null) encode(b []byte, protocol int) []byte {
	if protocol == 2 {
		return line(b, '$', "-1")
	}
	return line(b, '_', "")
}

func (r Array) encode(b []byte, protocol int) []byte  { return each(b, protocol, '*', len(r), r) }
func (r pairs) encode(b []byte, protocol int) []byte  { return each(b, protocol, '%', len(r)/2, r) }
func (r pushed) encode(b []byte, protocol int) []byte { return each(b, protocol, '>', len(r), r) }

// each encodes a list, which has that type and size in RESP3. RESP2 has only arrays.
func each(b []byte, protocol int, kind byte, size int, list []Reply) []byte {
	if protocol == 2 {
		kind, size = '*', len(list)
	}
	b = head(b, kind, int64(size))
	for _, r := range list {
		b = r.encode(b, protocol)
	}
	return b
}

// oneLine removes line breaks from texts that clients have sent.
var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

func (r Fault) encode(b []byte, _ int) []byte { return line(b, '-', oneLine.Replace(string(r))) }
