package page

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Lines returns a line for each subject that has points. A line consists of the points of the subject's runs, sorted by X.
// The function of returns the subject of a run, and whether to include the run. A subject has the same style in all charts.
// Baselines have dashed lines.
func Lines[R any](subjects []measure.Entry, runs []R, of func(R) (subject string, shown bool), points func(R) []plot.Point) []plot.Series {
	var all []plot.Series
	for class, subject := range subjects {
		s := plot.Series{Name: subject.Name, Class: class, Dashed: isBaseline(subject.Name)}
		for _, run := range runs {
			if name, shown := of(run); shown && name == subject.Name {
				s.Points = append(s.Points, points(run)...)
			}
		}
		if len(s.Points) > 0 {
			slices.SortStableFunc(s.Points, func(a, b plot.Point) int { return cmp.Compare(a.X, b.X) })
			all = append(all, s)
		}
	}
	return all
}

// isBaseline reports whether a subject is a baseline. In stored results, a baseline's name may also begin with "floor".
func isBaseline(name string) bool {
	return strings.HasPrefix(name, "baseline") || strings.HasPrefix(name, "floor")
}

// Median returns the median of a figure over all rounds as a point, with the minimum and maximum as its range.
func Median[R any](x float64, rounds []R, of func(R) float64) []plot.Point {
	values := measure.Mapped(rounds, of)
	return []plot.Point{{X: x, Y: measure.MedianOf(values), Low: slices.Min(values), High: slices.Max(values)}}
}

// Curve returns a distribution as a line.
func Curve(d measure.Distribution) []plot.Point {
	var points []plot.Point
	for i, at := range d.AtQ {
		if q := measure.Grid[i]; float64(d.Count)*(1-q) >= 1 { // there is no duration beyond that quantile
			points = append(points, plot.Point{X: float64(at), Y: q})
		}
	}
	return points
}

// Ticks returns numbers as the ticks of an axis.
func Ticks(values []int) []float64 {
	return measure.Mapped(values, func(v int) float64 { return float64(v) })
}
