package atomic_test

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

// BenchmarkRecipes measures sequential calls on a local server, next to a plain INCR on the same connection: the
// difference is the cost of a script. Compare results of one run only.
func BenchmarkRecipes(b *testing.B) {
	c := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(b).Addr()})
	defer c.Close()
	r, err := atomic.New(c)
	testkit.Must(b, err)
	testkit.Must(b, c.Set(b.Context(), "{shoe}:stock", atomic.MaxInteger, 0).Err())
	orders := 0
	calls := map[string]func() error{
		"INCR":      func() error { return c.Incr(b.Context(), "plain").Err() },
		"Increment": func() error { _, err := r.Increment(b.Context(), "c", math.MaxInt32); return err },
		"Hit":       func() error { _, err := r.Hit(b.Context(), "h", math.MaxInt32, time.Hour); return err },
		"Reserve": func() error {
			orders++
			_, err := r.Reserve(b.Context(), shoes(fmt.Sprint("order ", orders), 1))
			return err
		},
	}
	for _, name := range slices.Sorted(maps.Keys(calls)) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				testkit.Must(b, calls[name]())
			}
		})
	}
}

// BenchmarkPushUnique measures the search for an element that is last or missing, for several lengths of the list.
func BenchmarkPushUnique(b *testing.B) {
	c := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(b).Addr()})
	defer c.Close()
	r, err := atomic.New(c)
	testkit.Must(b, err)
	for _, length := range []int{10, 1_000, 100_000} {
		b.Run(fmt.Sprint("length=", length), func(b *testing.B) {
			key := fmt.Sprint("list of ", length)
			fill := c.Pipeline()
			for n := range length {
				fill.RPush(b.Context(), key, fmt.Sprintf("element %09d", n))
			}
			_, err := fill.Exec(b.Context())
			testkit.Must(b, err)
			last := fmt.Sprintf("element %09d", length-1)
			for b.Loop() {
				if pushed, err := r.PushUnique(b.Context(), key, last); pushed || err != nil {
					b.Fatal(pushed, err)
				}
			}
		})
	}
}
