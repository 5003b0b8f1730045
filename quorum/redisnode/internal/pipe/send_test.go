package pipe

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// Under steady load, other callers keep adding requests and sending batches. The goroutine that yields for them has its own caller
// to return to. A busy machine can only make it return after fewer requests.
func TestJoinRequests_ReturnsAlthoughRequestsKeepArriving(t *testing.T) {
	const interval, limit = maxJoinTime / 10, 20
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the two goroutines take turns
	p := &Pipe{link: new(link), box: outbox{live: 1, returning: maxBatch}}
	defer p.starvation.Close()
	var others sync.WaitGroup
	defer others.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	others.Go(func() {
		for range 2 * limit {
			for began := time.Now(); time.Since(began) < interval; { // a sleep would give up the turn
			}
			p.mu.Lock()
			p.box.live++
			p.mu.Unlock()
			runtime.Gosched()
		}
	})
	if p.joinRequests(); p.box.live > limit {
		t.Errorf("joinRequests waited for %d requests that were %v apart, want it to return after %v", p.box.live, interval, maxJoinTime)
	}
}
