package plot

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// A Chart is a line chart.
type Chart struct {
	ID, Title string
	Note      string // explanation below the chart
	X, Y      Axis
	Series    []Series
	Bands     []Band
	Callouts  []Callout
	Small     bool // smaller, for several charts in a row
	NoMarks   bool // no marks at the points, for curves with many points
}

// A Series is one line.
type Series struct {
	Name   string
	Class  int // style number; use the same one for a name in all charts of a page
	Dashed bool
	Points []Point
}

// class returns the classes of its elements.
func (s Series) class() string {
	if s.Dashed {
		return fmt.Sprintf("series s%d dashed", s.Class)
	}
	return fmt.Sprintf("series s%d", s.Class)
}

// A Point is a value with its range from Low to High, unless both are 0. If the axes cannot show a point, the line has
// a gap there.
type Point struct{ X, Y, Low, High float64 }

// A Band highlights a part of the X axis.
type Band struct {
	From, To float64
	Label    string
}

// A Callout is a labeled horizontal line at Y within a band, in the style of a series.
type Callout struct {
	From, To, Y float64
	Class       int
	Label       string
}

// markup is HTML or SVG.
type markup struct{ strings.Builder }

// add adds formatted markup. It escapes all arguments that are strings.
func (m *markup) add(format string, args ...any) {
	for i, arg := range args {
		if text, is := arg.(string); is {
			args[i] = html.EscapeString(text)
		}
	}
	fmt.Fprintf(&m.Builder, format, args...)
}

// A canvas is a chart while it is drawn. Its sizes are in the units of the SVG.
type canvas struct {
	Chart
	markup
	class                    string
	width, height            float64
	left, right, top, bottom float64 // edges of the area of the data
	xAxis, yAxis             fitted
}

// x and y return the position of a value, or NaN if the axis cannot show it.
func (c *canvas) x(v float64) float64 { return c.left + c.xAxis.at(v)*(c.right-c.left) }
func (c *canvas) y(v float64) float64 { return c.bottom - c.yAxis.at(v)*(c.bottom-c.top) }

// Figure returns the chart with its title, legend and note as an HTML element.
func (c Chart) Figure() string {
	on := &canvas{Chart: c, class: "chart", width: 620, height: 360, left: 78, right: 604, top: 14, bottom: 312}
	if c.Small {
		on = &canvas{Chart: c, class: "chart small", width: 400, height: 236, left: 74, right: 388, top: 12, bottom: 192}
	}
	on.add(`<figure class="%s" id="%s"><figcaption>%s</figcaption>`, on.class, c.ID, c.Title)
	on.drawLegend()
	on.add(`<svg viewBox="0 0 %.0f %.0f" role="img" aria-label="%s">`, on.width, on.height, c.Title)
	on.drawChart()
	on.add("</svg>")
	if c.Note != "" {
		on.add(`<p class="note">%s</p>`, c.Note)
	}
	return on.String() + "</figure>"
}

// drawChart draws the axes, the series and the callouts.
func (c *canvas) drawChart() {
	var xs, ys []float64
	for _, s := range c.Series {
		for _, p := range s.Points {
			xs, ys = append(xs, p.X), append(ys, p.Y)
			if p.Low != 0 || p.High != 0 {
				ys = append(ys, p.Low, p.High)
			}
		}
	}
	c.xAxis, c.yAxis = c.X.fit(xs), c.Y.fit(ys)
	c.drawGrid()
	for _, callout := range c.Callouts {
		left, right, y := c.x(callout.From), c.x(callout.To), c.y(callout.Y)
		c.add(`<g class="s%d dashed">`+lineElement, callout.Class, "line", left, y, right, y)
		c.add(textElement+"</g>", "callout middle", (left+right)/2, y+19, callout.Label)
	}
	for _, s := range c.Series {
		c.drawSeries(s)
	}
}

// drawLegend lists the names of the series.
func (c *canvas) drawLegend() {
	c.add(`<ul class="legend">`)
	for _, s := range c.Series {
		c.add(`<li class="%s" data-legend="%s"><svg viewBox="0 0 26 14" aria-hidden="true"><path class="line" d="M1 7H25"/>`, s.class(), s.Name)
		if !c.NoMarks {
			c.add(`<path class="mark" d="%s" transform="translate(13 7)"/>`, shape(s.Class))
		}
		c.add("</svg>%s</li>", s.Name)
	}
	c.add("</ul>")
}

const (
	lineElement = `<line class="%s" x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f"/>`
	rectElement = `<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%.1f"/>`
	textElement = `<text class="%s" x="%.1f" y="%.1f">%s</text>`
)

// drawGrid draws the bands, the grid and the axes.
func (c *canvas) drawGrid() {
	for _, band := range c.Bands {
		left, right := c.x(band.From), c.x(band.To)
		c.add(rectElement, "band", left, c.top, right-left, c.bottom-c.top)
	}
	for _, t := range c.yAxis.ticks {
		c.add(lineElement, "grid", c.left, c.y(t), c.right, c.y(t))
		c.add(textElement, "tick y", c.left-7, c.y(t)+4, c.Y.format(t))
	}
	c.add(lineElement, "axis", c.left, c.bottom, c.right, c.bottom)
	for _, t := range c.xAxis.ticks {
		c.add(lineElement, "axis", c.x(t), c.bottom, c.x(t), c.bottom+4)
		c.add(textElement, "tick x", c.x(t), c.bottom+17, c.X.format(t))
	}
	c.add(textElement, "label x", (c.left+c.right)/2, c.height-6, c.X.Label)
	c.add(`<text class="label y" transform="translate(13 %.1f) rotate(-90)">%s</text>`, (c.top+c.bottom)/2, c.Y.Label)
	for _, band := range c.Bands { // last, so that no grid line crosses a label
		c.add(textElement, "band-label", c.x(band.From)+5, c.top+13, band.Label)
	}
}

// drawSeries draws a line, its marks and their ranges. Marks show their values as tooltips.
func (c *canvas) drawSeries(s Series) {
	var line, marks markup
	drawn, joined := 0, false
	for _, p := range s.Points {
		x, y := c.x(p.X), c.y(p.Y)
		if math.IsNaN(x) || math.IsNaN(y) {
			joined = false
			continue
		}
		if !joined {
			line.add("M%.1f %.1f", x, y)
		}
		line.add("L%.1f %.1f", x, y) // also after M, so that a point between two gaps is drawn as a dot
		drawn++
		joined = true
		if c.NoMarks {
			continue
		}
		if p.High > p.Low && !math.IsNaN(c.y(p.Low)) {
			marks.add(lineElement, "spread", x, c.y(p.Low), x, c.y(p.High))
		}
		marks.add(`<path class="mark" d="%s" transform="translate(%.1f %.1f)"><title>%s: %s, %s</title></path>`,
			shape(s.Class), x, y, s.Name, c.X.format(p.X), c.Y.format(p.Y))
	}
	c.add(`<g class="%s" data-series="%s" data-points="%d">`, s.class(), s.Name, drawn)
	if drawn > 0 {
		c.add(`<path class="line" d="%s"><title>%s</title></path>%s`, &line, s.Name, &marks)
	}
	c.add("</g>")
}

// shape returns the outline of a mark, centered at 0 0.
func shape(class int) string {
	shapes := []string{
		"M-4 0a4 4 0 1 0 8 0a4 4 0 1 0 -8 0z",
		"M-3.6 -3.6h7.2v7.2h-7.2z",
		"M0 -4.8L4.4 3.4H-4.4z",
		"M0 -5L5 0L0 5L-5 0z",
		"M0 4.8L4.4 -3.4H-4.4z",
		"M-1.8 -5h3.6v3.2h3.2v3.6h-3.2v3.2h-3.6v-3.2h-3.2v-3.6h3.2z",
	}
	return shapes[class%len(shapes)]
}
