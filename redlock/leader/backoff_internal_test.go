package leader

import (
	"testing"
	"time"
)

func TestBackoff_PauseDependsOnWhyTermEnded(t *testing.T) {
	const first, most = time.Second, 5 * time.Second
	type step struct {
		end    endReason
		lasted time.Duration
		want   time.Duration // the expected pause without jitter
	}
	tests := map[string][]step{
		"a lost lease needs no pause":                         {{endLost, 0, 0}},
		"a leader that yields pauses, so that others can win": {{endYielded, 0, first}, {endYielded, 0, first}},
		"work that returns does not cause a busy loop":        {{endReturned, 0, first}, {endReturned, 0, first}},
		"failures double the pause, up to the limit": {
			{endFailed, 0, first}, {endFailed, 0, 2 * first}, {endFailed, 0, 4 * first}, {endFailed, 0, most}, {endFailed, 0, most},
		},
		"a long term resets the backoff":                      {{endFailed, 0, first}, {endFailed, most + 1, first}, {endFailed, most, 2 * first}},
		"a term that ends without failing resets the backoff": {{endFailed, 0, first}, {endFailed, 0, 2 * first}, {endLost, 0, 0}, {endFailed, 0, first}},
	}
	for name, steps := range tests {
		t.Run(name, func(t *testing.T) {
			b := backoff{initial: first, limit: most}
			for i, s := range steps {
				twin := b
				if got := b.after(s.end, s.lasted, 0); got != s.want {
					t.Errorf("step %d: pause %v, want %v", i, got, s.want)
				}
				if got := twin.after(s.end, s.lasted, 0.5); got != s.want*3/4 {
					t.Errorf("step %d, half of the random part: pause %v, want %v", i, got, s.want*3/4)
				}
			}
		})
	}
}
