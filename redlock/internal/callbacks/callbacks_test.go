package callbacks_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/callbacks"
)

func TestQueue_RunsSlowFunctionsInOrderWithoutBlockingCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q callbacks.Queue
		var g callbacks.Group
		var called []int
		began := time.Now()
		for i := range 3 {
			q.Add(&g, func() {
				time.Sleep(time.Duration(3-i) * time.Second)
				called = append(called, i)
			})
		}
		synctest.Wait()
		if n := q.Len(); n != 2 {
			t.Errorf("%d functions wait behind the first, want 2", n)
		}
		q.Flush(time.Second)
		if took := time.Since(began); took != time.Second {
			t.Errorf("Add and Flush took %v, want the timeout of 1s", took)
		}
		g.Wait()
		if !slices.Equal(called, []int{0, 1, 2}) {
			t.Errorf("after Wait the calls are %v, want 0 1 2", called)
		}
	})
}

func TestQueue_PauseDefersFunctionsUntilResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q callbacks.Queue
		var g callbacks.Group
		if q.AddIfBusy(func() { t.Error("an idle queue took a function from AddIfBusy") }) {
			t.Error("a new queue is busy")
		}
		if !q.TryPause() || q.TryPause() {
			t.Fatal("want TryPause to succeed exactly once")
		}
		calls := 0
		q.Add(&g, func() { calls++ })
		if synctest.Wait(); calls != 0 {
			t.Error("a paused queue called a function")
		}
		q.Resume(&g)
		if q.Flush(time.Hour); calls != 1 {
			t.Errorf("%d calls after Resume and Flush, want 1", calls)
		}
	})
}
