package stampede_test

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

// Concurrent callers share one GET, but never a GET that was sent before their call began. A Get therefore always sees a Put
// that has already returned.
func TestSharedRead_NeverReturnsOutdatedValue(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	client, counter := s.client(), new(roundTripCounter)
	client.AddHook(counter)
	reader, writer := cacheOn(t, client, s.locker()), s.cache()
	const last = 300
	var stored, reads atomic.Int64
	concurrently(65, func(i int) {
		for stored.Load() < last && !t.Failed() {
			before := stored.Load()
			if i == 0 {
				if err := writer.Put(t.Context(), "key", strconv.FormatInt(before+1, 10), time.Minute); err != nil {
					t.Error(err)
				}
				stored.Add(1)
				continue
			}
			entry, _, err := reader.Get(t.Context(), "key")
			if got, _ := strconv.ParseInt(entry.Value, 10, 64); err != nil || got < before {
				t.Errorf("Get = %d, %v, after %d was stored", got, err, before)
			}
			reads.Add(1)
		}
	})
	if commands := counter.commands.Load(); commands > reads.Load() {
		t.Errorf("%d commands for %d reads, want at most one per read (an unshared read takes two)", commands, reads.Load())
	}
}
