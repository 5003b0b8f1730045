package stampede

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// A message is an announcement to the waiters of a key: one byte for its kind, and a body.
//
// Pub/Sub channels are shared by all databases of a server. Messages with a value or an error therefore include the
// sender's database number. A waiter that uses another database ignores the content and reads again.
type message struct {
	kind byte
	body []byte
}

const (
	msgValue       = 'V' // a value was stored: the body is the framed value, with the database number in place of frame.delta
	msgStored      = 'S' // a value was stored that is too large to be announced
	msgInvalidated = 'X' // the value was invalidated, or its load stopped without a result
	msgFailed      = 'F' // the load failed: the body is the result of failure.String

	// Older versions of this package do not know the following kinds, and read the key again.

	msgBegan    = 'B' // a load begins: the body is its mark
	msgFenced   = 'L' // like msgValue, but the load had lost its claim, so only calls from before its msgBegan may use the value
	msgUnusable = 'U' // like msgValue, but without a payload, because the codec would have changed the value
)

// beganMessage returns the message that announces a load with the given mark.
func beganMessage(mark uint64) message {
	return message{kind: msgBegan, body: binary.BigEndian.AppendUint64(nil, mark)}
}

// maxAnnounced is the size of the largest framed value that is announced, in bytes. Waiters read larger values from the
// data server.
const maxAnnounced = 16 << 10

// maxErrorText is how much of a loader's error is announced, in bytes.
const maxErrorText = 512

// unknownDatabase is the database number used when a client's options do not show which database it selects. This number
// matches no database, not even another unknownDatabase.
const unknownDatabase = -1

// databaseOf returns the number of the database that a client uses.
func databaseOf(client redis.UniversalClient) int {
	switch client := client.(type) {
	case interface{ Options() *redis.Options }:
		return client.Options().DB
	case *redis.ClusterClient:
		if client.Options().OnConnect == nil { // redis.NewFailoverClusterClient selects its database in OnConnect
			return 0
		}
	}
	return unknownDatabase
}

// databaseMark is the bit that shows that the delta field of an announced frame holds a database number. No real load
// duration is long enough to set this bit.
const databaseMark = 1 << 63

// valueMessage returns a message of the given kind with a framed value, or msgStored if the value is too large.
func valueMessage(kind byte, blob []byte, database int) message {
	if len(blob) > maxAnnounced {
		return message{kind: msgStored}
	}
	body := slices.Clone(blob)
	binary.BigEndian.PutUint64(body[frameDelta:], databaseMark|uint64(database)) // -1 matches no database
	return message{kind: kind, body: body}
}

func (m message) encode() []byte { return append([]byte{m.kind}, m.body...) }

// decodeMessage decodes a message for a waiter that uses the given database. A value or an error from another database
// becomes msgStored, which makes the waiter read again.
func decodeMessage(text string, database int) message {
	if text == "" {
		return message{kind: msgStored}
	}
	m := message{kind: text[0], body: []byte(text[1:])}
	if from, hasDatabase := m.database(); hasDatabase && (from != database || from == unknownDatabase) {
		return message{kind: msgStored}
	}
	return m
}

// database returns the database of the sender of a value or an error. hasDatabase is false for other kinds of messages.
// Older versions of this package send no number; their messages yield unknownDatabase.
func (m message) database() (number int, hasDatabase bool) {
	switch m.kind {
	case msgValue, msgFenced, msgUnusable:
		if len(m.body) >= frameHeader {
			if n := binary.BigEndian.Uint64(m.body[frameDelta:]); n&databaseMark != 0 {
				return int(n &^ databaseMark), true
			}
		}
		return unknownDatabase, true
	case msgFailed:
		return parseFailure(string(m.body)).database, true
	}
	return 0, false
}

// A failure is the error of a load as other processes receive it. It is encoded as readable text, because older versions of
// this package show the text unchanged.
type failure struct {
	reason   string
	database int
	holdOff  time.Duration // how long new loads are blocked
}

func (f failure) String() string {
	return fmt.Sprintf("%s (database %d, next load after %d ms)", f.reason, f.database, f.holdOff.Milliseconds())
}

var failureText = regexp.MustCompile(`(?s)^(.*) \(database (-?\d+), next load after (\d+) ms\)$`)

// parseFailure reads a failure. Text from an older version of this package contains only the reason.
func parseFailure(text string) failure {
	parts := failureText.FindStringSubmatch(text)
	if parts == nil {
		return failure{reason: text, database: unknownDatabase}
	}
	database, _ := strconv.Atoi(parts[2])
	holdOff, _ := strconv.ParseInt(parts[3], 10, 64)
	return failure{reason: parts[1], database: database, holdOff: time.Duration(holdOff) * time.Millisecond}
}
