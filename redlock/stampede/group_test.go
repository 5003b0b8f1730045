package stampede_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/layer/layertest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

func TestProveGroup_CacheLoadsEachKeyOnceEvenDuringQuarantine(t *testing.T) {
	t.Parallel()
	layertest.OnGroupAndTag(t, func(t *testing.T, s *layertest.Site) {
		var caches []*stampede.Cache[string]
		for _, l := range s.Lockers {
			cache, err := stampede.New[string](s.Data, l, stampede.WithLockTTL(30*time.Second))
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, cache.Close()) })
			caches = append(caches, cache)
		}
		// loadOnce returns the token under which the value was loaded.
		loadOnce := func(key string) uint64 {
			var callers sync.WaitGroup
			loads := make(chan struct{}, 8)
			for i := range cap(loads) {
				callers.Go(func() {
					entry, err := caches[i%2].GetOrLoad(t.Context(), key, func(context.Context, *stampede.Load) (string, error) {
						loads <- struct{}{}
						time.Sleep(100 * time.Millisecond) // so that the other callers have to wait
						return "value", nil
					})
					if err != nil || entry.Value != "value" {
						t.Errorf(`GetOrLoad(%s) = %q, %v; want "value"`, key, entry.Value, err)
					}
				})
			}
			callers.Wait()
			entry, found, err := caches[0].Get(t.Context(), key)
			if len(loads) != 1 || !found {
				t.Errorf("%s: %d loads, want 1; stored: %v, %v", key, len(loads), found, err)
			}
			return entry.Token
		}
		if loadOnce("open") == 0 {
			t.Error("the value was loaded without a lease")
		}
		s.BeginTerm(t)
		loadOnce("in quarantine")
		_, err := caches[0].GetOrLoad(t.Context(), "closed", func(context.Context, *stampede.Load) (string, error) {
			return "value", nil
		}, stampede.WithUnavailable(stampede.FailClosed))
		if !errors.Is(err, stampede.ErrUnavailable) {
			t.Errorf("FailClosed in quarantine: %v, want ErrUnavailable", err)
		}
	})
}
