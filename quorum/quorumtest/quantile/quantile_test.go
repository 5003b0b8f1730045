package quantile

import "testing"

func TestOf_ReturnsNearestRankQuantile(t *testing.T) {
	hundred := make([]int, 100)
	for i := range hundred {
		hundred[i] = 100 - i
	}
	tests := map[string]struct {
		values []int
		share  float64
		want   int
	}{
		"of nothing":            {nil, 0.5, 0},
		"of one":                {[]int{7}, 0.99, 7},
		"the lower of two":      {[]int{9, 1}, 0.5, 1},
		"the middle of three":   {[]int{9, 1, 5}, 0.5, 5},
		"p50 of hundred":        {hundred, 0.50, 50},
		"p7 of hundred":         {hundred, 0.07, 7},
		"p99 of hundred":        {hundred, 0.99, 99},
		"all of hundred":        {hundred, 1, 100},
		"none of them":          {hundred, 0, 1},
		"p99 of few is the max": {[]int{3, 1, 2}, 0.99, 3},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := Of(tc.values, tc.share); got != tc.want {
				t.Errorf("Of(%v, %v) = %d, want %d", tc.values, tc.share, got, tc.want)
			}
		})
	}
}
