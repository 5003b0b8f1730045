package redlock

import (
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

func TestNewValue_IsUniqueAndContainsHolderLabel(t *testing.T) {
	seen := make(map[string]bool)
	for range 1000 {
		value := newValue("host:1", false)
		if seen[value] {
			t.Fatalf("newValue returned %q twice", value)
		}
		seen[value] = true
		if got := holderOf(value); got != "host:1" {
			t.Fatalf("holderOf(%q) = %q, want host:1", value, got)
		}
	}
	for _, thirdParty := range []string{"", "x", "b2hsYWxhbGFsYWxhbGFsYQ==", "worker-01.prod.example.com", strings.Repeat("x", valueRandom)} {
		if got := holderOf(thirdParty); got != "" {
			t.Errorf("holderOf(%q) = %q, want none", thirdParty, got)
		}
	}
}

func FuzzTicket(f *testing.F) {
	f.Add(uint64(7), "job", newValue("me", false), "AgABeHk")
	f.Add(quorum.MaxToken-1, "\x00\xff", "v", "")
	f.Fuzz(func(t *testing.T, token uint64, key, value, junk string) {
		if n, k, v, err := parseTicket(newTicket(token, key, value)); err == nil && (n != token || k != key || v != value) {
			t.Errorf("(%d, %q, %q) came back as (%d, %q, %q)", token, key, value, n, k, v)
		} else if err != nil && value != "" && token < quorum.MaxToken && validateKey(key) == nil {
			t.Errorf("(%d, %q, %q): %v", token, key, value, err)
		}
		if n, k, v, err := parseTicket(junk); err == nil && newTicket(n, k, v) != junk {
			t.Errorf("%q parses as (%d, %q, %q), which encodes to a different ticket", junk, n, k, v)
		}
	})
}

// FuzzOptions checks that any combination of options is either rejected or gives valid lease parameters for the engine.
func FuzzOptions(f *testing.F) {
	f.Add(int64(DefaultTTL), int64(0), int64(0), int64(DefaultMaxTTL), 0.01, int64(0), 5, 0, "me")
	f.Add(int64(-1), int64(1)<<62, int64(1)<<62, int64(-1), 2.0, int64(-5), 0, 9, "\x00")
	f.Fuzz(func(t *testing.T, ttl, grace, least, maxTTL int64, rate float64, step int64, nodes, votes int, holder string) {
		c := newConfig([]Option{
			WithTTL(time.Duration(ttl)), WithGrace(time.Duration(grace)), WithMinValidity(time.Duration(least)),
			WithMaxTTL(time.Duration(maxTTL)), WithDrift(rate, time.Duration(step)), WithVotes(votes), WithHolder(holder),
		})
		if c.validate(nodes) != nil {
			return
		}
		c.singleNode = nodes == 1
		params := c.lease.baseParams(&c)
		valid := c.drift.Validity(params.TTL)
		switch {
		case params.TTL < MinTTL, params.Lifetime() > c.maxTTL, params.Lifetime() < params.TTL:
			t.Errorf("accepted %+v, want MinTTL <= TTL <= lifetime <= MaxTTL (%v)", params, c.maxTTL)
		case params.MinValidity < 0, params.MinValidity > valid, valid <= 0, valid >= params.TTL:
			t.Errorf("accepted %+v with a validity of %v, want 0 <= MinValidity <= validity and 0 < validity < TTL", params, valid)
		case params.Timeout < 50*time.Millisecond, params.Timeout > time.Second:
			t.Errorf("node timeout = %v, want 50ms to 1s", params.Timeout)
		}
	})
}

func TestRenewalBackoff_DependsOnFailuresAndRemainingTime(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	tests := map[string]struct {
		failures             int
		remaining, roundTrip time.Duration
		want                 time.Duration
	}{
		"the first retry is soon":                 {1, 6 * time.Second, ms, 50 * ms},
		"grows with the number of failures":       {4, 60 * time.Second, ms, 400 * ms},
		"at most one second":                      {50, 60 * time.Second, ms, time.Second},
		"at most a quarter of the remaining time": {4, 400 * ms, ms, 100 * ms},
		"at least one round trip":                 {4, 10 * ms, 20 * ms, 20 * ms},
		"at least 5ms":                            {4, ms, ms, 5 * ms},
		"at least 5ms for an expired lease":       {4, -time.Second, ms, 5 * ms},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := renewalBackoff(tc.failures, tc.remaining, tc.roundTrip); got != tc.want {
				t.Errorf("renewalBackoff(%d, %v, %v) = %v, want %v", tc.failures, tc.remaining, tc.roundTrip, got, tc.want)
			}
		})
	}
}

func TestLogHooks_LogEveryEvent(t *testing.T) {
	var out strings.Builder
	h := LogHooks(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	err := errors.New("why")
	h.Acquired(AcquiredEvent{Name: "job"})
	h.Held(HeldEvent{Name: "job"})
	h.Split(SplitEvent{Name: "job"})
	h.Renewed(RenewedEvent{Name: "job"})
	h.Jeopardy(JeopardyEvent{Name: "job", Err: err})
	h.Lost(LostEvent{Name: "job", Err: err})
	h.Released(ReleasedEvent{Name: "job"})
	h.Released(ReleasedEvent{Name: "job", Err: err})
	h.Healed(HealedEvent{Name: "job", Node: "n"})
	h.NodeDown(NodeEvent{Node: "n", Err: err})
	h.NodeUp(NodeEvent{Node: "n"})
	h.ClockStepped(ClockEvent{Node: "n"})
	if got := strings.Count(out.String(), "\n"); got != 12 {
		t.Errorf("%d lines, want 12:\n%s", got, out.String())
	}
	if got := strings.Count(out.String(), "level=WARN"); got != 6 {
		t.Errorf("%d warnings, want 6:\n%s", got, out.String())
	}
}

// A sweep removes expired names by reading the whole map, so sweeping on every insert would take quadratic time. The map
// is therefore swept only when its size has doubled.
func TestContendedNames_ExpiredEntriesAreRemovedOnlyWhenMapHasDoubled(t *testing.T) {
	var d contendedNames
	for i := range 200 {
		d.add("early "+strconv.Itoa(i), 0) // the 128th name triggers a sweep, so the next one is due at 256
	}
	later := clock.Instant(0).Add(contendedFor)
	for i := range 56 {
		d.add("late "+strconv.Itoa(i), later)
	}
	if len(d.until) != 256 {
		t.Errorf("%d names before the number has doubled, want all 256", len(d.until))
	}
	if d.add("last", later); len(d.until) != 57 {
		t.Errorf("%d names after the number has doubled, want the 57 that have not expired", len(d.until))
	}
}
