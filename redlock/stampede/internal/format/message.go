package format

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// A Message is an announcement to the waiters of a key: one byte for its kind, and a body.
//
// Pub/Sub channels are shared by all databases of a server. Messages with a value or an error therefore include the
// sender's database number. A waiter that uses another database ignores the content and reads again.
type Message struct {
	Kind byte
	Body []byte
}

const (
	MsgValue       = 'V' // a value was stored: the body is the framed value, with the database number in place of Frame.Delta
	msgStored      = 'S' // a value was stored that is too large to be announced
	MsgInvalidated = 'X' // the value was invalidated, or its load stopped without a result
	MsgFailed      = 'F' // the load failed: the body is the result of Failure.String

	// Older versions of this package do not know the following kinds, and read the key again.

	MsgBegan    = 'B' // a load begins: the body is its mark
	MsgFenced   = 'L' // like MsgValue, but the load had lost its claim, so only calls from before its MsgBegan may use the value
	MsgUnusable = 'U' // like MsgValue, but without a payload, because the codec would have changed the value
)

// BeganMessage returns the message that announces a load with the given mark.
func BeganMessage(mark uint64) Message {
	return Message{Kind: MsgBegan, Body: binary.BigEndian.AppendUint64(nil, mark)}
}

// maxAnnounced is the size of the largest framed value that is announced, in bytes. Waiters read larger values from the
// data server.
const maxAnnounced = 16 << 10

// MaxErrorText is how much of a loader's error is announced, in bytes.
const MaxErrorText = 512

// UnknownDatabase is the database number used when a client's options do not show which database it selects. This number
// matches no database, not even another UnknownDatabase.
const UnknownDatabase = -1

// DatabaseOf returns the number of the database that a client uses.
func DatabaseOf(client redis.UniversalClient) int {
	switch client := client.(type) {
	case interface{ Options() *redis.Options }:
		return client.Options().DB
	case *redis.ClusterClient:
		if client.Options().OnConnect == nil { // redis.NewFailoverClusterClient selects its database in OnConnect
			return 0
		}
	}
	return UnknownDatabase
}

// databaseMark is the bit that shows that the delta field of an announced frame holds a database number. No real load
// duration is long enough to set this bit.
const databaseMark = 1 << 63

// ValueMessage returns a message of the given kind with a framed value, or msgStored if the value is too large.
func ValueMessage(kind byte, blob []byte, database int) Message {
	if len(blob) > maxAnnounced {
		return Message{Kind: msgStored}
	}
	body := slices.Clone(blob)
	binary.BigEndian.PutUint64(body[frameDelta:], databaseMark|uint64(database)) // -1 matches no database
	return Message{Kind: kind, Body: body}
}

// Encode returns the message as it is published.
func (m Message) Encode() []byte { return append([]byte{m.Kind}, m.Body...) }

// DecodeMessage decodes a message for a waiter that uses the given database. A value or an error from another database
// becomes msgStored, which makes the waiter read again.
func DecodeMessage(text string, database int) Message {
	if text == "" {
		return Message{Kind: msgStored}
	}
	m := Message{Kind: text[0], Body: []byte(text[1:])}
	if from, hasDatabase := m.database(); hasDatabase && (from != database || from == UnknownDatabase) {
		return Message{Kind: msgStored}
	}
	return m
}

// database returns the database of the sender of a value or an error. hasDatabase is false for other kinds of messages.
// Older versions of this package send no number; their messages yield UnknownDatabase.
func (m Message) database() (number int, hasDatabase bool) {
	switch m.Kind {
	case MsgValue, MsgFenced, MsgUnusable:
		if len(m.Body) >= frameHeader {
			if n := binary.BigEndian.Uint64(m.Body[frameDelta:]); n&databaseMark != 0 {
				return int(n &^ databaseMark), true
			}
		}
		return UnknownDatabase, true
	case MsgFailed:
		return ParseFailure(string(m.Body)).Database, true
	}
	return 0, false
}

// A Failure is the error of a load as other processes receive it. It is encoded as readable text, because older versions of
// this package show the text unchanged.
type Failure struct {
	Reason   string
	Database int
	HoldOff  time.Duration // how long new loads are blocked
}

func (f Failure) String() string {
	return fmt.Sprintf("%s (database %d, next load after %d ms)", f.Reason, f.Database, f.HoldOff.Milliseconds())
}

var failureText = regexp.MustCompile(`(?s)^(.*) \(database (-?\d+), next load after (\d+) ms\)$`)

// ParseFailure reads a failure. Text from an older version of this package contains only the reason.
func ParseFailure(text string) Failure {
	parts := failureText.FindStringSubmatch(text)
	if parts == nil {
		return Failure{Reason: text, Database: UnknownDatabase}
	}
	database, _ := strconv.Atoi(parts[2])
	holdOff, _ := strconv.ParseInt(parts[3], 10, 64)
	return Failure{Reason: parts[1], Database: database, HoldOff: time.Duration(holdOff) * time.Millisecond}
}
