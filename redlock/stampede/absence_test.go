package stampede_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// In each case ErrNotFound reaches the Cache, but is not about the key "k". The next call must load that key.
func TestErrNotFound_OfAnotherKeyIsNotCached(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	absent := &source{answer: func(int64) (string, error) { return "", stampede.ErrNotFound }}
	_, nested := s.cache(stampede.WithPrefix("inner:")).GetOrLoad(t.Context(), "k", absent.load)
	tests := map[string]struct {
		call func(c *stampede.Cache[string]) error
		// matches is true if the caller's error still matches ErrNotFound, as it would without the cache.
		matches bool
	}{
		"a batch loader returns it": {call: func(c *stampede.Cache[string]) error {
			own := &fs.PathError{Err: stampede.ErrNotFound}
			_, err := c.GetOrLoadMany(t.Context(), []string{"k", "other"}, func(context.Context, []*stampede.Load) (map[string]string, error) {
				return map[string]string{"k": "v"}, own
			})
			if found, _ := errors.AsType[*fs.PathError](err); found != own || !errors.Is(err, own) {
				t.Errorf("error %v, want it to wrap the loader's error", err)
			}
			return err
		}},
		"it is the cause of the caller's context": {call: func(c *stampede.Cache[string]) error {
			ctx, cancel := context.WithCancelCause(t.Context())
			cancel(stampede.ErrNotFound)
			_, single := c.GetOrLoad(ctx, "k", absent.load)
			_, many := c.GetOrLoadMany(ctx, []string{"k"}, func(context.Context, []*stampede.Load) (map[string]string, error) { return nil, nil })
			if many == nil {
				return nil
			}
			return errors.Join(single, many)
		}},
		"a loader passes it on from another Cache": {matches: true, call: func(c *stampede.Cache[string]) error {
			_, err := c.GetOrLoad(t.Context(), "k", func(context.Context, *stampede.Load) (string, error) {
				return "", fmt.Errorf("organization: %w", nested)
			})
			return err
		}},
		"the owner of a claim passes it on": {matches: true, call: func(c *stampede.Cache[string]) error {
			testkit.Must(t, mustLock(t, c, "k").Fail(t.Context(), nested))
			return nested
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := s.cache(stampede.WithNegativeTTL(time.Hour))
			testkit.Must(t, c.Invalidate(t.Context(), "k"))
			if err := tc.call(c); err == nil || errors.Is(err, stampede.ErrNotFound) != tc.matches {
				t.Errorf("error = %v, want an error that matches ErrNotFound: %v", err, tc.matches)
			}
			wantGetOrLoad(t, c, &source{}, "k", "v1")
		})
	}
}

func TestGetOrLoadMany_ErrorOfManyKeysIsShort(t *testing.T) {
	t.Parallel()
	keys := make([]string, 50)
	for i := range keys {
		keys[i] = fmt.Sprint(i)
	}
	_, err := newTestEnv(t).cache().GetOrLoadMany(t.Context(), keys, func(context.Context, []*stampede.Load) (map[string]string, error) {
		return nil, errors.New("boom")
	})
	if all, is := err.(interface{ Unwrap() []error }); !is || len(all.Unwrap()) != len(keys) || len(err.Error()) > 200 {
		t.Errorf("error = %v, want a short text that wraps the error of each key", err)
	}
}
