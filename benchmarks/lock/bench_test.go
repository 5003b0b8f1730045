package lock

import (
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// BenchmarkInMemory measures the library's own cost of acquiring and releasing a lock, on in-memory nodes that respond
// immediately. Compare two versions with benchstat and -count=10.
func BenchmarkInMemory(b *testing.B) { benchmark(b, InMemory()) }

// BenchmarkServers measures the same on Redis servers. The time includes the library, the servers and the loopback
// interface, which share the machine's cores.
func BenchmarkServers(b *testing.B) {
	quorumtest.RedisServer(b) // skips the benchmark if Redis is not installed
	benchmark(b, Redlock("redlock", "with its defaults"))
}

// benchmark makes callers acquire and release their own locks, b.N times in total.
func benchmark(b *testing.B, subject Subject) {
	b.Helper()
	for _, nodes := range []int{1, 3, 5, 7} {
		for _, callers := range []int{1, 64} {
			b.Run(fmt.Sprintf("nodes=%d/callers=%d", nodes, callers), func(b *testing.B) {
				_, err := with(b.Context(), nodes, 10*time.Second, []Subject{subject}, func(opened []openSubject) (any, error) {
					b.ReportAllocs()
					b.ResetTimer()
					defer b.StopTimer()
					var done atomic.Int64
					return nil, measure.InParallel(callers, callers, func(caller int) (err error) {
						for err == nil && done.Add(1) <= int64(b.N) {
							err = acquireAndRelease(b.Context(), opened[0].client, "benchmark:"+strconv.Itoa(caller))
						}
						return err
					})
				})
				if err != nil {
					b.Fatal(err)
				}
			})
		}
	}
}
