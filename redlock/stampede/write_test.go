package stampede_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// The default codec would change the string, so no entry point may store it, or leave the old value in place.
func TestInvalidUTF8_IsReportedAndNotCached(t *testing.T) {
	t.Parallel()
	const latin1 = "caf\xe9"
	s := newTestEnv(t)
	tests := map[string]func(c *stampede.Cache[string], key string) (ok bool){
		"Refresh returns it": func(c *stampede.Cache[string], key string) bool {
			entry, err := c.Refresh(t.Context(), key, func(context.Context, *stampede.Load) (string, error) { return latin1, nil })
			return err == nil && entry.Value == latin1
		},
		"Put fails": func(c *stampede.Cache[string], key string) bool { return c.Put(t.Context(), key, latin1, 0) != nil },
		"Claim.Set fails": func(c *stampede.Cache[string], key string) bool {
			return mustLock(t, c, key).Set(t.Context(), latin1, 0) != nil
		},
		"PutFor fails": func(c *stampede.Cache[string], key string) bool {
			return c.PutFor(t.Context(), key, latin1, 0, mustLock(t, c, key).Token()) != nil
		},
	}
	for name, call := range tests {
		t.Run(name, func(t *testing.T) {
			reported := make(chan struct{}, 1)
			c := s.cache(stampede.WithStale(time.Hour), stampede.WithHooks(stampede.Hooks{Error: func(e stampede.ErrorEvent) {
				if strings.Contains(e.Err.Error(), "UTF-8") {
					reported <- struct{}{}
				}
			}}))
			testkit.Must(t, c.Put(t.Context(), name, "old", time.Millisecond))
			time.Sleep(5 * time.Millisecond) // Lock grants a claim only for an expired value
			if ok := call(c, name); !ok || len(reported) != 1 {
				t.Errorf("the result is right: %v, after %d calls of the Error hook; want true and 1", ok, len(reported))
			}
			if entry, found, err := c.Get(t.Context(), name); found || err != nil {
				t.Errorf("Get = %+v, %v; want no value", entry, err)
			}
		})
	}
}

// The data server takes the claim, and is full when the load ends.
func TestRefresh_FailsIfTheResultIsNotStored(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, admin := s.cache(stampede.WithNegativeTTL(time.Hour), stampede.WithHooks(stampede.Hooks{Error: func(stampede.ErrorEvent) {}})), s.client()
	for name, result := range map[string]error{"a value": nil, "an absence": stampede.ErrNotFound} {
		testkit.Must(t, c.Put(t.Context(), name, "old", 0))
		_, err := c.Refresh(t.Context(), name, func(ctx context.Context, _ *stampede.Load) (string, error) {
			return "new", errors.Join(result, admin.ConfigSet(ctx, "maxmemory", "1").Err())
		})
		if !errors.Is(err, stampede.ErrUnavailable) || errors.Is(err, stampede.ErrNotFound) {
			t.Errorf("%s: Refresh = %v, want only ErrUnavailable", name, err)
		}
		testkit.Must(t, admin.ConfigSet(t.Context(), "maxmemory", "0").Err())
	}
}
