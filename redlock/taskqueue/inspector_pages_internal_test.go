package taskqueue

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A page of large entries ends at MaxPageBytes, and the next page continues where it ended.
func TestReadPage_StopsAtByteLimit(t *testing.T) {
	const n, megabytes = 100, 8
	read, most := 0, int64(0)
	page := func() int {
		entries, err := readPage(n, func(int) int { return megabytes << 20 }, func(count int64, _ *int) ([]int, error) {
			chunk := make([]int, min(count, int64(n-read)))
			read += len(chunk)
			most = max(most, int64(len(chunk)))
			return chunk, nil
		})
		testkit.Must(t, err)
		return len(entries)
	}
	if first, second := page(), page(); first != MaxPageBytes>>20/megabytes || first+second != n || most > firstChunk {
		t.Errorf("pages of %d and %d entries of %d MB in portions of up to %d, want %d entries in all", first, second, megabytes, most, n)
	}
}
