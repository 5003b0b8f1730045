package main

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A report turns figures into Markdown and plots.
type report struct {
	*figures
	used, missing map[string]bool   // keys of series
	plots         map[string]string // SVG by path
	findings      []finding         // one for each table row so far
}

func newReport(f *figures) *report {
	return &report{figures: f, used: make(map[string]bool), missing: make(map[string]bool), plots: make(map[string]string)}
}

// regions returns the generated parts of docs/design/benchmarks.md by name.
func (r *report) regions(recording timeline.Recording) map[string]string {
	regions := make(map[string]string)
	regions["network"] = r.network()
	regions["throughput"] = r.throughput()
	regions["usage"] = r.usage()
	regions["groups"] = r.groups()
	regions["faults"] = r.faults()
	regions["contention"] = r.contention()
	regions["restart"] = r.restart(recording)
	regions["held"] = r.held()
	regions["stampede"] = r.stampede()
	regions["hits"] = r.hits()
	regions["local"] = r.local()
	regions["queue"] = r.queue()
	regions["election"] = r.election()
	return regions
}

// get returns a series. If the run lacks it, get returns a zero, and err reports the key.
func (r *report) get(parts ...any) series {
	k := key(parts...)
	if len(r.Series[k]) == 0 {
		r.missing[k] = true
		return series{0}
	}
	r.used[k] = true
	return r.Series[k]
}

// err returns an error if the report has asked for a series that the run lacks.
func (r *report) err() error {
	if len(r.missing) == 0 {
		return nil
	}
	keys := slices.Sorted(maps.Keys(r.missing))
	scenarios := strings.Join(slices.Compact(measure.Mapped(keys, scenarioOf)), ",")
	return fmt.Errorf("the run is incomplete: it lacks %d figures, such as %q, because their scenarios failed or did not run; "+
		"measure them with go run ./bench -plan %s -only %s -out DIRECTORY in benchmarks/peers, and pass both results.json files",
		len(keys), keys[0], r.Plan.Name, scenarios)
}

// failures notes the operations that failed in the workloads of a table.
func (r *report) failures(workloads []string, subjects []subject) (text string) {
	for _, s := range measure.Where(subjects, func(s subject) bool { return s != baseline }) {
		if failed := measure.Sum(workloads, func(workload string) float64 { return r.of(key(workload, "failed"), s).high() }); failed > 0 {
			text += paragraph("With %s, %s failed, or got stuck and had to be canceled.", s.label, count(int(failed), "call"))
		}
	}
	return text
}

// image stores a plot, and returns the Markdown that shows it.
func (r *report) image(name string, sheet plot.Sheet) string {
	r.plots[path.Join(plotsFolder, name)] = sheet.SVG()
	return fmt.Sprintf("![%s](../plots/%s)\n\n", sheet.Description, name)
}

// of returns a subject's series for a key that lacks only the subject. The lock baseline is the faster of its two variants.
func (r *report) of(prefix string, s subject) series {
	if s != baseline {
		return r.get(prefix, s.name)
	}
	return r.of(prefix, r.best(row{prefix: prefix, unit: rate}, []subject{{name: "baseline pipelined"}, {name: "baseline batched"}}))
}

// line returns a subject's line in a chart.
func (s subject) line(points []plot.Point) plot.Series {
	return plot.Series{Name: s.label, Class: s.class, Dashed: s.role == reference, Points: points}
}

// bars returns a panel with one bar for each subject.
func (r *report) bars(title, prefix string, u unit, subjects []subject) plot.Bars {
	panel := plot.Bars{Title: title, Format: u.format}
	for _, s := range subjects {
		values := r.of(prefix, s)
		panel.Bars = append(panel.Bars, plot.Bar{Name: s.label, Class: s.class, Value: values.median(), Low: values.low(), High: values.high()})
	}
	return panel
}

// medians lists the median of each subject, for the text alternative of a plot.
func (r *report) medians(prefix string, u unit, subjects []subject) string {
	var list []string
	for _, s := range subjects {
		list = append(list, s.label+" "+u.format(r.of(prefix, s).median()))
	}
	return strings.Join(list, ", ")
}

// setup describes the machine, the versions and the plan.
func (r *report) setup() string {
	m := r.Machine
	var libraries []string
	for _, module := range slices.Sorted(maps.Keys(m.Modules)) {
		libraries = append(libraries, fmt.Sprintf("%#q %s", module, m.Modules[module]))
	}
	return markdownTable([]string{"Setting", "Value"}, [][]string{
		{"Date", r.Started.Format("January 2, 2006")},
		{"Commit", "`" + m.Revision + "`"},
		{"Plan", "`" + r.Plan.Name + "`"},
		{"Machine", fmt.Sprintf("%d cores of %s, %s/%s", m.Cores, m.CPU, m.OS, m.Arch)},
		{"Load average before the run (1, 5 and 15 minutes)", m.Load},
		{"Redis", m.Redis + ", without persistence"},
		{"Go", strings.TrimPrefix(m.Go, "go")},
		{"Libraries", strings.Join(libraries, "<br>")},
	})
}
