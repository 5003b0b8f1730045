package measure

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// All calls measure for each value, and stops at the first error. It returns the results so far even then, because a full
// run takes an hour.
func All[T, R any](values []T, measure func(T) ([]R, error)) (all []R, err error) {
	for _, v := range values {
		some, err := measure(v)
		all = append(all, some...)
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// Compare measures the subjects with [Rounds], once for each configuration in configs. sum combines the rounds of one
// configuration and subject into a result. Compare stops at the first error, and returns the results so far. format formats
// a configuration for error messages.
func Compare[W any, S interface{ Name() string }, R, Run any](configs []W, format string, subjects []S, rounds int,
	measure func(config W, subject S) (R, error), sum func(config W, subject S, rounds []R) Run,
) ([]Run, error) {
	return All(configs, func(config W) (runs []Run, err error) {
		results, err := Rounds(rounds, subjects, fmt.Sprintf(format, config), func(_ int, subject S) (R, error) { return measure(config, subject) })
		for i := range results {
			runs = append(runs, sum(config, subjects[i], results[i]))
		}
		return runs, err
	})
}

// Each calls measure once for every subject and every configuration in configs. It stops at the first error, and returns the
// results so far. format formats a configuration for error messages.
func Each[W any, S interface{ Name() string }, R any](configs []W, format string, subjects []S, measure func(config W, subject S) (R, error)) ([]R, error) {
	var results []R
	for _, config := range configs {
		for _, subject := range subjects {
			result, err := measure(config, subject)
			if err != nil {
				return results, fmt.Errorf("%s, "+format+": %w", subject.Name(), config, err)
			}
			results = append(results, result)
		}
	}
	return results, nil
}

// Rounds calls measure once per round and subject, and returns the results by subject. The order rotates and reverses with
// each round, so that no subject always runs first or always follows the same subject. what names the measurement in error
// messages.
func Rounds[S interface{ Name() string }, R any](rounds int, subjects []S, what string, measure func(i int, subject S) (R, error)) ([][]R, error) {
	results := make([][]R, len(subjects))
	for round := range rounds {
		for turn := range subjects {
			if round%2 == 1 {
				turn = len(subjects) - turn
			}
			i := (round + turn) % len(subjects)
			result, err := measure(i, subjects[i])
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", subjects[i].Name(), what, err)
			}
			results[i] = append(results[i], result)
		}
	}
	return results, nil
}

// Median returns the median of a figure over all rounds.
func Median[R any, N ~int64 | ~float64](rounds []R, of func(R) N) N {
	return MedianOf(Mapped(rounds, of))
}

// MedianOf returns the middle value, or the mean of the two middle values. It returns 0 if there are none.
func MedianOf[N ~int64 | ~float64](values []N) N {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	if n == 0 {
		return 0
	}
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// Sum returns the sum of a figure over all values.
func Sum[T any, N int | int64 | float64](values []T, of func(T) N) (sum N) {
	for _, v := range values {
		sum += of(v)
	}
	return sum
}

// Mapped returns the result of a function for each value.
func Mapped[T, N any](values []T, of func(T) N) []N {
	out := make([]N, len(values))
	for i, v := range values {
		out[i] = of(v)
	}
	return out
}

// Where returns the values that satisfy a predicate.
func Where[T any](values []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(values), func(v T) bool { return !wanted(v) })
}

// Is reports whether a subject implements the interface Mark.
func Is[Mark, S any](subject S) bool {
	_, is := any(subject).(Mark)
	return is
}

// First returns the first value, or the zero value if there is none.
func First[T any](values []T) (first T) {
	if len(values) > 0 {
		first = values[0]
	}
	return first
}

// Ratio returns v/of, or 0 if of is 0.
func Ratio(v, of float64) float64 {
	if of == 0 {
		return 0
	}
	return v / of
}

// An Entry describes a subject in the results.
type Entry struct {
	Name  string `json:"name"`
	About string `json:"about"`
}

// Entries describes subjects.
func Entries[S interface {
	Name() string
	About() string
}](subjects []S) []Entry {
	return Mapped(subjects, func(s S) Entry { return Entry{Name: s.Name(), About: s.About()} })
}

// Together calls do for 0 to n-1, each in a goroutine of its own, and returns the results.
func Together[R any](n int, do func(i int) R) []R {
	results := make([]R, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { results[i] = do(i) })
	}
	all.Wait()
	return results
}

// InParallel calls do for 0 to n-1 in a limited number of goroutines. Each goroutine stops at its first error.
func InParallel(goroutines, n int, do func(i int) error) error {
	var next atomic.Int64
	return errors.Join(Together(goroutines, func(int) (err error) {
		for i := next.Add(1); i <= int64(n) && err == nil; i = next.Add(1) {
			err = do(int(i - 1))
		}
		return err
	})...)
}

// Plural returns the singular or plural form of a word, as the count n requires.
func Plural(word string, n int) string {
	if n == 1 {
		return word
	}
	return word + "s"
}
