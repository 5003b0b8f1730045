// Package plurality finds the value on which the most nodes agree.
package plurality

// Of returns the first of the replies whose value is the most common, and how many replies have that value. value returns false
// for a reply that does not count. If no reply counts, Of returns the zero reply and 0.
func Of[R any, V comparable](replies []R, value func(R) (V, bool)) (first R, count int) {
	for i, reply := range replies {
		if v, counts := value(reply); counts {
			if n := Count(replies[i:], v, value); n > count {
				first, count = reply, n
			}
		}
	}
	return first, count
}

// Count returns how many of the replies count, and have the value v.
func Count[R any, V comparable](replies []R, v V, value func(R) (V, bool)) (count int) {
	for _, reply := range replies {
		if other, counts := value(reply); counts && other == v {
			count++
		}
	}
	return count
}
