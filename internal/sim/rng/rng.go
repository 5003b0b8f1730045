// Package rng generates random numbers that depend only on their purpose, and not on the order of calls.
//
// A simulation can only be repeated if its random numbers are the same again. A Rand that is created from a seed and a
// purpose, such as a client, a node and a count, gives the same numbers in whatever order goroutines run.
package rng

import "time"

// A Rand is a random number generator that is a plain value: equal Rands yield equal numbers. It is not suitable for
// secrets.
type Rand uint64

// New returns a Rand whose numbers depend only on parts.
func New(parts ...uint64) Rand {
	var d Rand
	for _, p := range parts {
		d = Rand(d.Roll() ^ p)
	}
	return d
}

// Roll returns 64 random bits. It is SplitMix64.
func (d *Rand) Roll() uint64 {
	*d += 0x9e3779b97f4a7c15
	z := uint64(*d)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// Share returns true with the given probability, from 0 to 1.
func (d *Rand) Share(of float64) bool { return d.Float() < of }

// Float returns a number in [0, 1).
func (d *Rand) Float() float64 { return float64(d.Roll()>>11) / (1 << 53) }

// UpTo returns a random duration from 0 to most, or 0 if most is not positive.
func (d *Rand) UpTo(most time.Duration) time.Duration {
	if most <= 0 {
		return 0
	}
	return time.Duration(d.Roll() % (uint64(most) + 1))
}

// Between returns a random duration from least to most.
func (d *Rand) Between(least, most time.Duration) time.Duration {
	return least + d.UpTo(most-least)
}

// Pick returns a number from 0 to n-1. n is positive.
func (d *Rand) Pick(n int) int { return int(d.Roll() % uint64(n)) }

// Some returns k different random numbers from 0 to n-1, in random order. k must be at most n.
func (d *Rand) Some(k, n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	for i := range k {
		j := i + d.Pick(n-i)
		all[i], all[j] = all[j], all[i]
	}
	return all[:k]
}
