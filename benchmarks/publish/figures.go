package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// figures are the part of a run that the pages are generated from.
type figures struct {
	Machine measure.Machine `json:"machine"`
	Started time.Time       `json:"started"`
	Plan    benchmarks.Plan `json:"plan"`
	// Series maps a key to one value per round or, for a curve, per point. Durations are in microseconds.
	Series map[string]series `json:"series"`
}

// key names a series: the scenario, then the workload, the quantity and the subject.
func key(parts ...any) string {
	return strings.Join(measure.Mapped(parts, func(part any) string { return fmt.Sprint(part) }), "/")
}

// scenarioOf returns the scenario that measures the series with this key.
func scenarioOf(key string) string {
	scenario, _, _ := strings.Cut(key, "/")
	return scenario
}

// A series is the values of one quantity. It is never empty.
type series []float64

func (s series) median() float64 { return measure.MedianOf(s) }
func (s series) low() float64    { return slices.Min(s) }
func (s series) high() float64   { return slices.Max(s) }

// significant rounds v to a number of significant digits.
func significant(v float64, digits int) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', digits, 64), 64) // what was just formatted is valid
	return rounded
}

// only returns the figures with just the wanted series.
func (f *figures) only(wanted map[string]bool) *figures {
	some := *f
	some.Series = maps.Clone(f.Series)
	maps.DeleteFunc(some.Series, func(key string, _ series) bool { return !wanted[key] })
	return &some
}

var numberList = regexp.MustCompile(`\[[-+\d\s.,e]+]`)

// encode returns figures as JSON with one line per series, so that two runs can be compared with diff.
func encode(figures any) (string, error) {
	text, err := json.MarshalIndent(figures, "", " ")
	oneLine := func(list string) string { return strings.Join(strings.Fields(list), "") }
	return numberList.ReplaceAllStringFunc(string(text), oneLine) + "\n", err
}

// readStored reads a file that encode has produced.
func readStored[T any](path string) (*T, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w (run this program in the root of the repository)", err)
	}
	f := new(T)
	if err := json.Unmarshal(text, f); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}
