package taskqueue

import (
	"strconv"
	"time"
)

// Names of the fields of an entry. Every entry has the first three.
const (
	fieldPayload = "payload"
	// fieldTimestamp is when the task was published, in Unix seconds.
	fieldTimestamp = "timestamp"
	// fieldRetryCount is how often the task was retried.
	fieldRetryCount = "retry_count"

	// fieldKind is the kind from WithKind. It is missing if the task has no kind.
	fieldKind = "kind"
	// fieldTask is the task's ID. It is missing if the entry's own ID is the task's ID.
	fieldTask = "task"
	// fieldKey is the ordering key from OneAtATime, if any.
	fieldKey = "key"
	// fieldTurn is the task's position among the tasks with its ordering key; see order.lua.
	fieldTurn = "turn"
	// fieldUnique is the uniqueness key from Unique or UniqueUntilStarted, if any.
	fieldUnique = "unique_key"
	// fieldUniqueUntil is "started" if the uniqueness key is from UniqueUntilStarted. Otherwise it is missing.
	fieldUniqueUntil = "unique_until"
	// fieldPublished is when the task was published, in Unix microseconds by the server's clock. It is set for tasks that
	// were delayed, have an ordering key or come from a schedule. The ID of such a task might not be an entry ID, from which
	// the time could otherwise be read.
	fieldPublished = "published_us"
	// fieldReady is when the task first became due or was requeued, in Unix milliseconds. It is missing if the task was due
	// at once.
	fieldReady = "ready_ms"
	// fieldGroup names the only consumer group that runs this entry, for example the group that retried the task.
	fieldGroup = "group"
	// fieldMaxRetries overrides the consumer's maximum number of retries.
	fieldMaxRetries = "max_retries"
	// fieldEarlier is how often the task was delivered under earlier entry IDs to consumers that then died.
	fieldEarlier = "earlier_deliveries"
	// fieldPasses counts consecutive deliveries to consumers that could not handle the task.
	fieldPasses = "passes"
	// headerPrefix is the prefix of the fields that hold headers.
	headerPrefix = "h:"

	// Two more kinds of fields are used only by scripts: delay (see delay.lua) and other_group:NAME (see entry.lua).

	// fieldOriginStream and fieldOriginID identify the entry from which a retried task or a dead letter was copied.
	fieldOriginStream = "origin_stream"
	fieldOriginID     = "origin_id"
)

// An Entry is one entry of a stream.
type Entry struct {
	// Attempt identifies the delivery; [Queue.Finish] and similar methods take it. It is zero for an entry that was
	// not delivered.
	Attempt Attempt
	// ID is the entry's ID.
	ID string
	// Fields are all fields of the entry, among them payload, timestamp and retry_count.
	Fields map[string]string
}

// newEntry returns the Entry that was delivered in attempt a, with the fields in values.
func newEntry(a Attempt, values map[string]any) Entry {
	return Entry{Attempt: a, ID: a.ID, Fields: stringFields(values)}
}

// stringFields converts the fields of an entry as go-redis returns them; all values are strings.
func stringFields(values map[string]any) map[string]string {
	fields := make(map[string]string, len(values))
	for name, value := range values {
		fields[name], _ = value.(string)
	}
	return fields
}

// Payload returns the field payload, or "" if it is missing.
func (e Entry) Payload() string { return e.Fields[fieldPayload] }

// RetryCount returns how often the task was retried, or 0 if the field is missing or invalid.
func (e Entry) RetryCount() int { return count(e.Fields[fieldRetryCount]) }

// Published returns when the task was published, by the publisher's clock, in seconds. It is zero if the field is
// missing or invalid.
func (e Entry) Published() time.Time { return seconds(e.Fields[fieldTimestamp]) }

func count(text string) int {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0
	}
	return int(n)
}

// lastSecond is the end of the year 9999 in Unix seconds. Some formats cannot represent later times.
const lastSecond = 253402300799

func seconds(text string) time.Time { return parseTime(text, time.Second) }

// parseTime parses a number of units since 1970, and truncates it to milliseconds. It returns zero if the text is invalid.
func parseTime(text string, unit time.Duration) time.Time {
	perSecond := int64(time.Second / unit)
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n/perSecond > lastSecond {
		return time.Time{}
	}
	return time.Unix(n/perSecond, n%perSecond*int64(unit)).Truncate(time.Millisecond)
}
