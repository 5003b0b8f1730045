package stampede_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// database returns a Cache that uses the numbered Redis database of the data server.
func (s *testEnv) database(number int, opts ...stampede.Option) *stampede.Cache[string] {
	s.t.Helper()
	client := connect(s.t, &redis.Options{Addr: s.data.Addr(), DB: number})
	return cacheOn(s.t, client, s.locker(), opts...)
}

// The numbered databases of one Redis server share Pub/Sub channels, and their Caches may share lock nodes. A caller must
// still get results only from its own database: a load in staging must not answer a caller in production.
func TestCachesInDifferentRedisDatabases_DoNotShareLoadResults(t *testing.T) {
	t.Parallel()
	staged := map[string]struct {
		value string
		err   error
	}{
		"a value":   {value: "of staging"},
		"an error":  {err: errors.New("staging has no source")},
		"not found": {err: stampede.ErrNotFound},
	}
	wait := stampede.WithPollFallback(time.Minute) // polling is too slow, so a waiter depends on the announcement
	for name, tc := range staged {
		t.Run(name+" is loaded, with common lock nodes", func(t *testing.T) {
			s := newTestEnv(t)
			staging, production := newBlockedLoad(t, s.database(1, wait)), s.database(0, wait)
			got := s.waiting(production, (&source{}).load)
			staging.end(tc.value, tc.err)
			if r := <-got; r.Value != "v1" || r.err != nil {
				t.Errorf("production got %+v, want a value of its own", r)
			}
		})
		t.Run(name+" is loaded while production waits for its own load", func(t *testing.T) {
			s, other := newTestEnv(t), newTestEnv(t)
			other.data = s.data
			loads, waits, staging := newBlockedLoad(t, s.database(0, wait)), s.database(0, wait), other.database(1, wait)
			got := s.waiting(waits, (&source{}).load)
			newBlockedLoad(t, staging).end(tc.value, tc.err)
			loads.end("of production", nil)
			if r := <-got; r.Value != "of production" || r.err != nil {
				t.Errorf("production got %+v, want the value of its own load", r)
			}
		})
		t.Run(name+" is loaded while production waits in Lock", func(t *testing.T) {
			s := newTestEnv(t)
			staging, production := newBlockedLoad(t, s.database(1)), s.database(0, wait)
			got := make(chan string)
			go func() {
				decision, _, err := production.Lock(t.Context(), "k", time.Minute)
				got <- fmt.Sprint(decision, err)
			}()
			awaitListener(t, s, "rl:{k}:n")
			staging.end(tc.value, tc.err)
			if v := <-got; v != "LOAD <nil>" {
				t.Errorf("Lock in production = %s, want LOAD, because its database has no value", v)
			}
		})
	}
}
