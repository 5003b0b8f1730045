package gateway_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
)

func TestRenewz_SucceedsWhileLeasesCanBeRenewed(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	s := f.gateway()
	c := s.client()
	want(t, c, "LOCK.ACQUIRE job one 60000", "1")
	for _, node := range f.nodes {
		node.NewRun()
	}
	if code, text := s.page("/readyz"); code != http.StatusServiceUnavailable {
		t.Errorf("/readyz in a quarantine = %d %s, want 503", code, text)
	}
	if code, text := s.page("/renewz"); code != http.StatusOK {
		t.Errorf("/renewz in a quarantine = %d %s, want 200", code, text)
	}
	want(t, c, "LOCK.EXTEND job one 60000", "1")
	for _, node := range f.nodes {
		node.Kill(false)
	}
	if code, text := s.page("/renewz"); code != http.StatusServiceUnavailable {
		t.Errorf("/renewz without lock nodes = %d %s, want 503", code, text)
	}
}

// OpenMetrics parsers name the family of a counter without its suffix _total.
func TestMetrics_HaveDistinctFamilyNames(t *testing.T) {
	t.Parallel()
	_, page := newFleet(t).gateway().page("/metrics")
	seen := make(map[string]bool)
	for _, declared := range regexp.MustCompile(`# TYPE (\S+) (\w+)`).FindAllStringSubmatch(page, -1) {
		family := declared[1]
		if declared[2] == "counter" {
			family = strings.TrimSuffix(family, "_total")
		}
		if seen[family] {
			t.Errorf("two families are named %s", family)
		}
		seen[family] = true
	}
	if !seen["redlock_gateway_connections_total"] {
		t.Errorf("the released metric redlock_gateway_connections_total is missing:\n%s", page)
	}
}
