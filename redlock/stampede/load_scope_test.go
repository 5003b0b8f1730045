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

// A loader that asks for its own key, directly or indirectly, would wait for itself until the load timeout. The inner call
// must fail immediately with a ConfigError that names the cycle.
func TestGetOrLoad_ReturnsConfigErrorIfLoaderRequestsItsOwnKey(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, other := s.cache(), s.cache(stampede.WithPrefix("other:"))
	get := func(c *stampede.Cache[string], key string, load stampede.Loader[string]) stampede.Loader[string] {
		return func(ctx context.Context, _ *stampede.Load) (string, error) {
			entry, err := c.GetOrLoad(ctx, key, load)
			return entry.Value, err
		}
	}
	never := func(context.Context, *stampede.Load) (string, error) {
		return "", errors.New("loaded within its own load")
	}
	tests := map[string]struct {
		call func(ctx context.Context) error
		want string
	}{
		"directly": {func(ctx context.Context) error {
			_, err := c.GetOrLoad(ctx, "a", get(c, "a", never))
			return err
		}, `the loader of "a" waits for its own value: "a" needs "a"`},
		"through another key": {func(ctx context.Context) error {
			_, err := c.GetOrLoad(ctx, "user", get(c, "team", get(c, "user", never)))
			return err
		}, `the loader of "user" waits for its own value: "user" needs "team", which needs "user"`},
		"through another cache": {func(ctx context.Context) error {
			_, err := c.GetOrLoad(ctx, "b", get(other, "b", get(c, "b", never)))
			return err
		}, `the loader of "b" waits for its own value`},
		"with Refresh": {func(ctx context.Context) error {
			_, err := c.GetOrLoad(ctx, "c", func(ctx context.Context, _ *stampede.Load) (string, error) {
				_, err := c.Refresh(ctx, "c", never)
				return "", err
			})
			return err
		}, `the loader of "c" waits for its own value`},
		"in a batch": {func(ctx context.Context) error {
			_, err := c.GetOrLoadMany(ctx, []string{"d", "e"}, func(ctx context.Context, _ []*stampede.Load) (map[string]string, error) {
				_, err := c.GetOrLoad(ctx, "e", never)
				return nil, err
			})
			return err
		}, `the loader of "e" waits for its own value: a batch loader of 2 keys requests a key of the same batch`},
		"with a claim": {func(ctx context.Context) error {
			claim := mustLock(t, c, "f")
			_, err := c.GetOrLoad(claim.Context(), "f", never)
			return errors.Join(err, claim.Fail(ctx, err))
		}, `the loader of "f" waits for its own value`},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // less than the load timeout
			defer cancel()
			err := tc.call(ctx)
			if _, ok := errors.AsType[*stampede.ConfigError](err); !ok || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error = %v, want a *ConfigError with %q", err, tc.want)
			}
		})
	}
}

// These are not cycles: a loader may read the old value of its key, load the same key in another Cache, and start a
// goroutine that asks for the key after the loader has returned.
func TestGetOrLoad_AllowsNestedCallsThatAreNotCycles(t *testing.T) {
	t.Parallel()
	s := newTestEnv(t)
	c, other := s.cache(), s.cache(stampede.WithPrefix("other:"))
	src := &source{}
	testkit.Must(t, c.Put(t.Context(), "k", "old", time.Hour))
	returned, later := make(chan struct{}), make(chan string, 1)
	entry, err := c.Refresh(t.Context(), "k", func(ctx context.Context, _ *stampede.Load) (string, error) {
		wantGetOrLoad(t, c, src, "k", "old")
		if entry, err := other.GetOrLoad(ctx, "k", src.load); err != nil || entry.Value != "v1" {
			t.Errorf("the other cache has %+v, %v; want v1", entry, err)
		}
		if entry, err := c.GetOrLoad(ctx, "k", src.load); err != nil || entry.Value != "old" {
			t.Errorf("the loader reads %+v, %v; want the old value", entry, err)
		}
		go func() {
			<-returned
			entry, err := c.Refresh(context.WithoutCancel(ctx), "k", src.load)
			if err != nil {
				t.Errorf("a goroutine that outlives the loader: %v", err)
			}
			later <- entry.Value
		}()
		return "new", nil
	})
	if err != nil || entry.Value != "new" {
		t.Errorf("Refresh = %+v, %v; want new", entry, err)
	}
	close(returned)
	if got := <-later; got != "v2" {
		t.Errorf("a goroutine that outlives the loader got %q, want v2", got)
	}
}
