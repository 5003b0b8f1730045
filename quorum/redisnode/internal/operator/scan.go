package operator

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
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

const (
	// MaxScannedValue is the number of bytes that a scan reads of each value. It exceeds every lock value of this library,
	// and keeps a scan from reading large values of other applications.
	MaxScannedValue = 256
	// scanPage is the COUNT of each SCAN command. A page blocks the server for about a millisecond.
	scanPage = 500
	// scanRights are the permissions that a scan needs.
	scanRights = "+scan +getrange +pttl +info on the lock keys"
)

// Scan iterates over the server's keys and calls visit after each page.
func (s *Server) Scan(ctx context.Context, scan Scan, visit func(ScanPage)) error {
	client, closeClient := s.cancelableClient(ctx)
	defer closeClient()
	info, err := client.Info(ctx, "keyspace").Result()
	if errors.Is(err, os.ErrDeadlineExceeded) { // SCAN would only time out too; after other errors, it may still work
		return s.Failure(err)
	}
	total := keyCount(infoFields(info)["db"+strconv.Itoa(s.Options.DB)])
	page, start := ScanPage{Total: total}, time.Now()
	for cursor := uint64(0); ; {
		keys, next, err := client.Scan(ctx, cursor, s.LockPrefix+cmp.Or(scan.Match, "*"), scanPage).Result()
		if err != nil {
			return s.Failure(cmp.Or(ctx.Err(), err), scanRights)
		}
		page.Found, page.Unreadable, err = s.readStrings(ctx, client, keys)
		if err != nil {
			return s.Failure(cmp.Or(ctx.Err(), err), scanRights)
		}
		page.Looked += scanPage
		visit(page)
		if cursor = next; cursor == 0 {
			return nil
		}
		due := start.Add(time.Duration(page.Looked) * time.Second / time.Duration(scan.Rate))
		if err := clock.Sleep(ctx, time.Until(due)); err != nil {
			return err
		}
	}
}

// readStrings returns the string keys with a TTL among keys, and the number of keys that the Redis user may not read.
func (s *Server) readStrings(
	ctx context.Context, client *redis.Client, keys []string,
) (found []ScannedKey, unreadable int, err error) {
	pipe := client.Pipeline()
	var values []*redis.StringCmd
	var ttls []*redis.DurationCmd
	var asked []string
	for _, key := range keys {
		if name := strings.TrimPrefix(key, s.LockPrefix); !strings.HasPrefix(name, ownPrefix) {
			asked = append(asked, name)
			values, ttls = append(values, pipe.GetRange(ctx, key, 0, MaxScannedValue-1)), append(ttls, pipe.PTTL(ctx, key))
		}
	}
	_, _ = pipe.Exec(ctx) // the error of each command is checked below
	for i, key := range asked {
		switch value, err := values[i].Result(); {
		case err == nil && ttls[i].Err() != nil:
			return nil, 0, ttls[i].Err()
		case err == nil && value != "" && ttls[i].Val() > 0:
			found = append(found, ScannedKey{Key: key, Value: value})
		case err == nil, s.Code(err) == "WRONGTYPE":
		case s.Code(err) == "NOPERM" && !strings.Contains(err.Error(), "permissions to run"):
			unreadable++
		default:
			return nil, 0, err
		}
	}
	return found, unreadable, nil
}
