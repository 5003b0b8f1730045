package taskqueue

import (
	"cmp"
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// A phase is the state of a job in this process.
type phase uint8

const (
	waiting  phase = iota // the job waits for a worker
	running               // a worker is running the job
	settling              // the job's outcome is being reported to the server
)

// A job is an entry that was delivered to this process.
type job struct {
	attempt Attempt
	// values holds the fields of the entry. All values are strings.
	values map[string]any
	// size is the total size of the fields in bytes.
	size int
	// suspect is true if the task may be crashing its consumers; see suspectDeliveries.
	suspect bool
	// logLater queues a log call, so that a blocked logger cannot keep the job running. The worker sets it.
	logLater func(log func())

	// The fields below are guarded by jobTable.mu.
	phase phase
	// until is when this consumer's exclusive hold on the task ends: from then on, another consumer may take the task over.
	until clock.Instant
	// lost is the reason why the job's outcome no longer counts, or nil.
	lost error
	// cancel cancels the handler's context. It is set only while the job runs.
	cancel context.CancelCauseFunc

	// deleted is true if the entry was deleted from the stream.
	deleted bool
}

// newJob returns a job for the entry that was delivered in attempt a, with the fields in values.
func newJob(a Attempt, values map[string]any) *job {
	j := &job{attempt: a, values: values, size: sizeOfFields(values)}
	j.suspect = j.deliveries() >= suspectDeliveries
	return j
}

func (j *job) field(field string) string {
	text, _ := j.values[field].(string)
	return text
}

// taskID returns the ID that the task keeps across retries.
func (j *job) taskID() string {
	if id := j.field(fieldTask); id != "" {
		return id
	}
	return j.attempt.ID
}

func (j *job) retries() int { return count(j.field(fieldRetryCount)) }

func (j *job) deliveries() int { return int(j.attempt.Deliveries) + count(j.field(fieldEarlier)) }

// published returns when the task was published, from the most precise field or ID that holds that time.
func (j *job) published() time.Time {
	return cmp.Or(parseTime(j.field(fieldPublished), time.Microsecond), entryTime(j.taskID()), seconds(j.field(fieldTimestamp)))
}

// isIndexed reports whether the task has an ordering or uniqueness key. Script calls that end or move such a task must
// declare the keys of the queue's index; see index.lua.
func (j *job) isIndexed() bool {
	return turnPattern.MatchString(j.field(fieldTurn)) || j.field(fieldUnique) != ""
}

// turnPattern matches the values that this package writes to fieldTurn. Other applications may use a field of the same name.
var turnPattern = regexp.MustCompile(`^\d+:`)

// indexFields returns the packed fields by which finish.lua finds the task in the index without reading the entry, or "" if
// the task is not in the index.
func (j *job) indexFields() string {
	if !j.isIndexed() {
		return ""
	}
	names := []string{fieldTurn, fieldGroup, fieldUnique, fieldUniqueUntil, fieldTask}
	if j.field(fieldUnique) == "" {
		names = names[:2]
	}
	var list []string
	for _, name := range names {
		if value := j.field(name); value != "" {
			list = append(list, name, value)
		}
	}
	return pack(list...)
}

func (j *job) headers() map[string]string {
	var headers map[string]string
	for field := range j.values {
		if name, ok := strings.CutPrefix(field, headerPrefix); ok {
			if headers == nil {
				headers = make(map[string]string)
			}
			headers[name] = j.field(field)
		}
	}
	return headers
}

// forOtherGroup reports whether the entry is meant for another consumer group only, such as a retry by that group.
func (j *job) forOtherGroup() bool {
	group := j.field(fieldGroup)
	return group != "" && group != j.attempt.Group
}
