package main

import (
	"cmp"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// processorCounts are the values of GOMAXPROCS with which each test runs in turn.
var processorCounts = []int{1, 2, 8}

const (
	// timeSlice is about how long a fast test is repeated in one process.
	timeSlice = time.Second
	// maxBatchSize is the largest number of tests that share a process.
	maxBatchSize = 8
)

// A test is a test function, with its results so far.
type test struct {
	pkg  *goPackage
	name string
	// weight is the test's share of the time, relative to other tests.
	weight int
	// virtualTime is true if the test uses testing/synctest.
	virtualTime bool

	runs, failures int
	spent          time.Duration
	// batches counts the processes that have given the test a result.
	batches int
	// running is true while the test is in a batch. retired is true if repeating the test is useless, because it skips
	// itself or its process crashes.
	running, retired bool
}

// A batch is the work of one process: it runs tests of one package count times, in random order.
type batch struct {
	tests      []*test
	count      int
	processors int
}

// A scheduler divides the time among tests. Each test gets its share of the time rather than the same number of runs, so
// a few slow tests cannot keep the many fast ones from being repeated.
type scheduler struct {
	// limit is the number of runs after which a test is finished, or zero for no limit.
	limit int

	mu    sync.Mutex // guards the results in tests
	tests []*test
}

// next returns a batch with the tests that have had the least of their share. It returns false if every test is finished
// or running.
func (s *scheduler) next() (batch, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ready := slices.DeleteFunc(slices.Clone(s.tests), func(t *test) bool {
		return t.running || t.retired || s.limit > 0 && t.runs >= s.limit
	})
	if len(ready) == 0 {
		return batch{}, false
	}
	// Tests in real time can take minutes, mostly waiting. Only one process runs them while there are tests in virtual time,
	// so that they cannot occupy all workers before their duration is known.
	inRealTime := func(t *test) bool { return !t.virtualTime }
	realTimeRuns := slices.ContainsFunc(s.tests, func(t *test) bool { return t.running && inRealTime(t) })
	if virtual := slices.DeleteFunc(slices.Clone(ready), inRealTime); realTimeRuns && len(virtual) > 0 {
		ready = virtual
	}
	return s.batchFrom(ready), true
}

// batchFrom marks the neediest of the ready tests as running, together with tests that can share its process, and returns
// their batch. The caller holds mu.
func (s *scheduler) batchFrom(ready []*test) batch {
	rand.Shuffle(len(ready), func(i, j int) { ready[i], ready[j] = ready[j], ready[i] })
	slices.SortStableFunc(ready, func(a, b *test) int {
		return cmp.Or(cmp.Compare(a.usedShare(), b.usedShare()), cmp.Compare(b.weight, a.weight))
	})

	first := ready[0]
	b := batch{count: s.countFor(first), processors: first.processors()}
	for _, t := range ready {
		fits := t.pkg == first.pkg && t.virtualTime == first.virtualTime && s.countFor(t) == b.count && t.processors() == b.processors
		if fits && t.usedShare() <= first.usedShare()+timeSlice && len(b.tests) < maxBatchSize {
			t.running = true
			b.tests = append(b.tests, t)
		}
	}
	return b
}

func (t *test) usedShare() time.Duration { return t.spent / time.Duration(t.weight) }

func (t *test) processors() int { return processorCounts[t.batches%len(processorCounts)] }

// countFor returns how often the next batch runs t. The count is rounded to a power of two, so that tests of similar speed
// can share a process.
func (s *scheduler) countFor(t *test) int {
	if t.runs == 0 {
		return 1
	}
	fitting := timeSlice / max(t.spent/time.Duration(t.runs), time.Millisecond)
	count := 1 << bits.Len64(uint64(fitting/2))
	if s.limit > 0 {
		count = min(count, s.limit-t.runs, max(s.limit/len(processorCounts), 1))
	}
	return count
}

// record adds the results of a finished batch to its tests.
func (s *scheduler) record(b batch, results map[string]*result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range b.tests {
		r := results[t.name]
		t.runs += r.runs
		t.failures += r.failures
		t.spent += r.spent
		t.batches += min(r.runs, 1)
		t.running, t.retired = false, r.retired
	}
}
