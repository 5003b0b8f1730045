package gateway_test

import (
	"fmt"
	"sync/atomic"
	"testing"
)

// BenchmarkAcquireRelease measures an acquire and a release through the gateway, on nodes in memory, with one
// connection per goroutine. The time includes the client.
func BenchmarkAcquireRelease(b *testing.B) {
	f := newFleet(b)
	s := f.gateway()
	b.SetParallelism(32)
	b.ReportAllocs()
	var last atomic.Int64
	b.RunParallel(func(p *testing.PB) {
		i := last.Add(1)
		l := s.dial()
		acquire := bulk("LOCK.ACQUIRE", fmt.Sprintf("job-%d", i), "owner", "30000")
		release := bulk("LOCK.RELEASE", fmt.Sprintf("job-%d", i), "owner")
		for p.Next() {
			for _, command := range []string{acquire, release} {
				l.send(command)
				if got := l.read(); got != ":1" {
					b.Errorf("got %s, want :1", got)
					return
				}
			}
		}
	})
}
