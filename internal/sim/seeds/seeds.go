// Package seeds selects the seeds that a test of a simulation runs.
package seeds

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Selected returns the seeds in REDLOCK_SEEDS, such as "42", "100-200" or "1,5-7". By default, it returns 1 to count.
func Selected(t *testing.T, count int) []uint64 {
	t.Helper()
	text := os.Getenv("REDLOCK_SEEDS")
	if text == "" {
		text = fmt.Sprintf("1-%d", count)
	}
	var list []uint64
	for part := range strings.SplitSeq(text, ",") {
		first, last, isRange := strings.Cut(part, "-")
		from, err := strconv.ParseUint(first, 10, 64)
		to := from
		if err == nil && isRange {
			to, err = strconv.ParseUint(last, 10, 64)
		}
		if err != nil || to < from {
			t.Fatalf("REDLOCK_SEEDS=%q: want a seed, a range such as 100-200, or several of them with commas", text)
		}
		for seed := from; seed <= to; seed++ {
			list = append(list, seed)
		}
	}
	return list
}
