package measure

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/histogram"
)

const longest = 5 * time.Minute

// A Histogram counts durations. It is not safe for concurrent use.
type Histogram struct {
	counts histogram.Histogram
	sum    *time.Duration
}

// NewHistogram returns a histogram that contains the given durations.
func NewHistogram(durations ...time.Duration) Histogram {
	h := Histogram{histogram.New(longest), new(time.Duration)}
	for _, d := range durations {
		h.Note(d)
	}
	return h
}

// Note adds a duration. A duration outside the histogram's range is clamped to that range.
func (h Histogram) Note(d time.Duration) {
	h.counts.Record(d)
	*h.sum += min(max(d, 0), longest)
}

// Merge adds all durations of another histogram.
func (h Histogram) Merge(other Histogram) {
	h.counts.Merge(other.counts)
	*h.sum += *other.sum
}

// Grid lists the quantiles that are stored for distributions. They are dense around the median and in the tail.
var Grid = []float64{
	0.001, 0.005, 0.01, 0.02, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3, 0.35, 0.4, 0.45, 0.5, 0.55, 0.6, 0.65, 0.7, 0.75, 0.8,
	0.85, 0.9, 0.925, 0.95, 0.96, 0.97, 0.98, 0.985, 0.99, 0.9925, 0.995, 0.9975, 0.999, 0.9995, 0.9999,
}

// A Distribution summarizes many durations.
type Distribution struct {
	Count int64    `json:"count"`
	Mean  Micros   `json:"mean_us,omitempty"`
	P50   Micros   `json:"p50_us"`
	P99   Micros   `json:"p99_us"`
	P999  Micros   `json:"p999_us"`
	Max   Micros   `json:"max_us"`
	AtQ   []Micros `json:"at_quantiles_us,omitempty"` // values at the quantiles of Grid
}

// Micros is a duration in microseconds, as it is stored in files.
type Micros float64

// Duration returns m as a time.Duration.
func (m Micros) Duration() time.Duration {
	return time.Duration(float64(m) * float64(time.Microsecond))
}

// MicrosOf returns a duration in microseconds.
func MicrosOf(d time.Duration) Micros { return Micros(float64(d) / float64(time.Microsecond)) }

// Milliseconds returns a duration in milliseconds.
func Milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// Distribution summarizes the durations. A quantile that is too high for the number of samples equals the maximum.
func (h Histogram) Distribution() Distribution {
	d := h.Summary()
	if d.Count > 0 {
		d.AtQ = Mapped(Grid, h.at)
	}
	return d
}

// Summary returns the distribution without AtQ.
func (h Histogram) Summary() Distribution {
	if h.counts.Count() == 0 {
		return Distribution{}
	}
	return Distribution{
		Count: h.counts.Count(), Mean: MicrosOf(*h.sum / time.Duration(h.counts.Count())),
		P50: h.at(0.5), P99: h.at(0.99), P999: h.at(0.999), Max: MicrosOf(h.counts.Max()),
	}
}

func (h Histogram) at(q float64) Micros { return MicrosOf(h.counts.Quantile(q)) }
