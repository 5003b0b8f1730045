package locks

import (
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/quorumlock/quorumlock/redlock"
)

// Count calls f concurrently for each lock. It returns how many calls have returned true, and the first error.
//
// A command for several locks must not handle them one after another: the first lock would use up its TTL before the reply,
// and a release would exceed [MaxFindTime] before it reaches the last lock.
func Count[Lock any](locks []Lock, f func(Lock) (bool, error)) (int, error) {
	var (
		count atomic.Int64
		group errgroup.Group
	)
	call := func(lock Lock) error {
		yes, err := f(lock)
		if yes {
			count.Add(1)
		}
		return err
	}
	if len(locks) == 1 { // the usual case needs no goroutine
		err := call(locks[0])
		return int(count.Load()), err
	}
	group.SetLimit(redlock.MaxNames)
	for _, lock := range locks {
		group.Go(func() error { return call(lock) })
	}
	err := group.Wait()
	return int(count.Load()), err
}

// All calls f concurrently, once for each distinct name. It reports whether all calls have returned true, and returns the
// first error.
func All(names []string, f func(name string) (bool, error)) (bool, error) {
	names = Distinct(names)
	count, err := Count(names, f)
	return err == nil && count == len(names), err
}

// Distinct returns a sorted copy of names without duplicates.
func Distinct(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
