package atomic_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

// testdata/guide.golden lists example calls from a guide to these recipes, each with the raw Redis reply that the guide
// shows. The methods of Recipes must return equivalent results.
func TestRecipes_MatchGoldenReplies(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/guide.golden")
	testkit.Must(t, err)
	r, plain := onServer(t)
	calls := 0
	for line := range strings.Lines(string(text)) {
		asked, want, found := strings.Cut(line, "->")
		if !found {
			continue
		}
		calls++
		got, err := callFromGuide(t.Context(), r, plain, strings.Fields(asked))
		if want = strings.TrimSpace(want); err != nil || got != want {
			t.Errorf("%s = %s, %v; the guide says %s", strings.TrimSpace(asked), got, err, want)
		}
	}
	if calls == 0 {
		t.Error("the file has no calls, so this test tests nothing")
	}
}

// callFromGuide runs the call on one line of testdata/guide.golden, and formats its result as that file does.
func callFromGuide(ctx context.Context, r *atomic.Recipes, plain *redis.Client, line []string) (string, error) {
	number := func(at int) int64 {
		n, err := strconv.ParseInt(line[at], 10, 64)
		if err != nil {
			panic(err) // the golden file is malformed
		}
		return n
	}
	switch line[0] {
	case "redis":
		reply, err := plain.Do(ctx, command(strings.Join(line[1:], " "))...).Result()
		return fmt.Sprint(reply), err
	case "counter":
		value, err := r.Increment(ctx, line[1], number(2))
		if full, ok := errors.AsType[*atomic.LimitError](err); ok {
			value, err = full.Count, nil
		}
		return fmt.Sprint(value), err
	case "push":
		pushed, err := r.PushUnique(ctx, line[1], line[2])
		return map[bool]string{true: "1", false: "0"}[pushed], err
	case "hit":
		window, err := r.Hit(ctx, line[1], number(2), time.Duration(number(3))*time.Millisecond)
		if full, ok := errors.AsType[*atomic.LimitError](err); ok {
			return fmt.Sprint(full.Count, " refused"), nil
		}
		return fmt.Sprint(window.Count, " allowed"), err
	case "reserve":
		done, err := r.Reserve(ctx, atomic.Order{Stock: line[1], Log: line[2], ID: line[3], Quantity: number(4)})
		if errors.Is(err, atomic.ErrShort) {
			return "-1", nil
		}
		return fmt.Sprint(done.Left), err
	}
	return "", fmt.Errorf("no recipe %q", line[0])
}
