// Package page writes results as an HTML page: sections with charts and tables.
package page

import (
	_ "embed" // the template
	"html/template"
	"io"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/internal/plot"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

//go:embed page.html
var source string

// A Page shows results. It does not load anything else.
type Page struct {
	Warnings []string // why the figures should not be trusted
	Summary  []Highlight
	Facts    []Fact
	Command  string // the command that produced the results; omitted if unknown
	Locks    []measure.Entry
	Sections []Section
}

// A Highlight compares this project with the best other subject in one figure.
type Highlight struct {
	Section    string // the ID of the section with the details
	What       string
	Own, Other Figure // Other is zero if no other subject was measured
}

// A Figure is the formatted result of one subject.
type Figure struct{ Subject, Value string }

// A Fact is one line that describes the conditions of the measurement. It is omitted if it has no value.
type Fact struct{ Name, Value string }

// A Section shows the results of one scenario or more. Parts without figures are left out, because their scenario was not
// run. Sections without parts are left out too.
type Section struct {
	ID, Title string
	Subjects  []measure.Entry // described at the start, if there are any
	Parts     []Part
}

// A Part explains and shows some figures.
type Part struct {
	Text   string
	Charts []plot.Chart // charts without lines are left out
	Small  bool         // three charts in a row
	Table  Table
	Folded string // if set, the table is collapsed under this caption
}

// Write writes the page.
func (p Page) Write(out io.Writer) error {
	page, err := template.New("page").Parse(source)
	if err != nil {
		return err
	}
	for i := range p.Sections {
		p.Sections[i].Parts = measure.Where(p.Sections[i].Parts, func(part Part) bool { return part.Figures() != "" || len(part.Table.Rows) > 0 })
	}
	p.Sections = measure.Where(p.Sections, func(section Section) bool { return len(section.Parts) > 0 })
	return page.Execute(out, p)
}

// Figures returns the charts.
func (p Part) Figures() template.HTML {
	var b strings.Builder
	for _, c := range p.Charts {
		if len(c.Series) > 0 {
			b.WriteString(c.Figure())
		}
	}
	return template.HTML(b.String()) // plot has escaped all texts
}
