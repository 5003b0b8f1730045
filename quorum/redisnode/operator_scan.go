package redisnode

import (
	"context"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/operator"
)

// A Scan says which keys of a server to look at, and how fast.
type Scan struct {
	// Match is a pattern for keys, as for the command SCAN. Empty means all. On a Cluster, only the keys of the node's hash
	// tag are scanned, and both Match and the results leave out their prefix {tag}:.
	Match string
	// Rate is the maximum number of keys to scan per second. It must be positive.
	Rate int
}

// A ScanPage is the result of one SCAN command.
type ScanPage struct {
	// Looked is the number of keys scanned so far. Total is the number of keys in the database, or 0 if unknown. Both are
	// estimates.
	Looked, Total int
	// Found holds the keys of this page that may be locks: string keys with a TTL. A scan may return a key twice.
	Found []ScannedKey
	// Unreadable is the number of keys in this page that the Redis user may not read.
	Unreadable int
}

// A ScannedKey is a string key with a TTL.
type ScannedKey struct {
	Key string
	// Value is the first [MaxScannedValue] bytes of the value.
	Value string
}

// MaxScannedValue is the number of bytes that a scan reads of each value.
const MaxScannedValue = operator.MaxScannedValue

// Scan iterates over the server's keys on a separate connection, and calls visit after each page. It finds every key that
// exists for the whole duration of the scan. It skips the library's own redlock:* keys.
func (n *Node) Scan(ctx context.Context, s Scan, visit func(ScanPage)) error {
	return n.server().Scan(ctx, operator.Scan(s), func(from operator.ScanPage) {
		page := ScanPage{Looked: from.Looked, Total: from.Total, Unreadable: from.Unreadable}
		for _, key := range from.Found {
			page.Found = append(page.Found, ScannedKey(key))
		}
		visit(page)
	})
}
