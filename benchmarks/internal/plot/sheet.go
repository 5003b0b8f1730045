package plot

import (
	"cmp"
	_ "embed" // the style sheet
	"slices"
	"unicode/utf8"
)

//go:embed sheet.css
var sheetStyle string

// A Sheet is a standalone image with panels side by side. It follows the reader's color scheme, and has an opaque
// background, so it is also readable on a page that has the other scheme. Series may have the classes 0 to 6; class 0 is
// emphasized.
type Sheet struct {
	Title, Subtitle string
	Description     string // for readers who cannot see the image
	Panels          []Panel
	Columns         int       // the number of panels in a row; default: all
	Shares          []float64 // of the width, one for each column; default: equal
	Note            string    // one line below the panels
}

// A Panel is a [Chart], [Bars] or [Lanes].
type Panel interface {
	// legend returns the series that the panel does not label itself.
	legend() []Series
	// panel returns the SVG elements of the panel for a given width, and their height.
	panel(width float64) (elements *markup, height float64)
}

// The layout of a sheet.
const (
	sheetWidth  = 880.0
	sheetMargin = 24.0
	panelGap    = 24.0
	rowGap      = 14.0
	chartHeight = 316.0
	letterWidth = 7.0 // a generous average, since the font is not known
)

// SVG returns the image.
func (s Sheet) SVG() string {
	var body markup
	body.add(textElement+"\n", "title", sheetMargin, 38.0, s.Title)
	body.add(textElement+"\n", "subtitle", sheetMargin, 60.0, s.Subtitle)
	top := 82.0
	if legend := s.legend(); len(legend) > 0 {
		body.legend(legend, top+6)
		top += 30
	}
	height := top
	for row := range slices.Chunk(s.Panels, cmp.Or(s.Columns, len(s.Panels), 1)) {
		height = top + body.row(row, s.Shares, top)
		top = height + rowGap
	}
	body.add(textElement+"\n", "note", sheetMargin, height+24, s.Note)
	height += 42

	var svg markup
	svg.add(`<svg xmlns="http://www.w3.org/2000/svg" width="%.0[1]f" height="%.0[2]f" viewBox="0 0 %.0[1]f %.0[2]f" role="img">`+"\n", sheetWidth, height)
	svg.add("<title>%s</title>\n<desc>%s</desc>\n", s.Title, s.Description)
	svg.WriteString("<style>\n" + sheetStyle + "</style>\n")
	svg.add(`<rect class="card" x="0.5" y="0.5" width="%.0f" height="%.0f" rx="8"/>`+"\n%s</svg>\n", sheetWidth-1, height-1, &body)
	return svg.String()
}

// row draws panels side by side, and returns the height of the tallest.
func (m *markup) row(panels []Panel, shares []float64, top float64) (height float64) {
	count, left := float64(len(panels)), sheetMargin
	for i, p := range panels {
		share := 1 / count
		if len(shares) > 0 {
			share = shares[i]
		}
		width := share * (sheetWidth - 2*sheetMargin - (count-1)*panelGap)
		elements, panelHeight := p.panel(width)
		m.add(`<g transform="translate(%.1f %.1f)">%s</g>`+"\n", left, top, elements)
		left, height = left+width+panelGap, max(height, panelHeight)
	}
	return height
}

// legend returns the series of all panels, each name once, ordered by class.
func (s Sheet) legend() (all []Series) {
	for _, p := range s.Panels {
		for _, series := range p.legend() {
			if !slices.ContainsFunc(all, func(known Series) bool { return known.Name == series.Name }) {
				all = append(all, series)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Series) int { return a.Class - b.Class })
	return all
}

// legend draws the names of the series in one row.
func (m *markup) legend(all []Series, y float64) {
	x := sheetMargin
	for _, s := range all {
		m.add(`<g class="%s" transform="translate(%.1f %.1f)"><path class="line" d="M1 0H25"/>`, s.class(), x, y)
		m.add(`<path class="mark" d="%s" transform="translate(13 0)"/><text x="31" y="4.5">%s</text></g>`+"\n", shape(s.Class), s.Name)
		x += 54 + letterWidth*float64(utf8.RuneCountInString(s.Name))
	}
}

func (c Chart) legend() []Series { return c.Series }

func (c Chart) panel(width float64) (*markup, float64) {
	on := &canvas{Chart: c, width: width, height: chartHeight, left: 80, right: width - 14, top: 32, bottom: chartHeight - 46}
	on.add(textElement, "heading", 0.0, 14.0, c.Title)
	on.Series = slices.Clone(c.Series)
	slices.Reverse(on.Series) // the first series is drawn last, on top of the others
	on.drawChart()
	return &on.markup, chartHeight
}
