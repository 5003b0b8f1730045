package plot

// Bars is a panel with horizontal bars on a linear scale, each labeled with its name and value.
type Bars struct {
	Title  string // including the unit, unless Format adds it
	Format func(float64) string
	Bars   []Bar
	Tall   bool // as tall as a line chart, to stand beside one
	Thin   bool // for a sheet with several rows of panels
}

// A Bar is a value with its range from Low to High.
type Bar struct {
	Name             string
	Class            int // see Series
	Value, Low, High float64
}

func (Bars) legend() []Series { return nil }

func (b Bars) panel(width float64) (*markup, float64) {
	const left, valueWidth = 128.0, 62.0
	top, pitch, thickness := 32.0, 36.0, 22.0
	switch {
	case b.Tall:
		pitch = (chartHeight - top - 46) / float64(len(b.Bars))
	case b.Thin:
		top, pitch, thickness = 22, 17, 12
	}
	longest := 0.0
	for _, bar := range b.Bars {
		longest = max(longest, bar.Value, bar.High)
	}
	if longest == 0 {
		longest = 1
	}
	x := func(v float64) float64 { return left + max(v/longest*(width-left-valueWidth), 1.5) } // the shortest bar is still visible

	m := new(markup)
	m.add(textElement, "heading", 0.0, 14.0, b.Title)
	for i, bar := range b.Bars {
		y := top + (float64(i)+0.5)*pitch
		m.add(`<g class="s%d">`, bar.Class)
		m.add(textElement, "end", left-10, y+4.5, bar.Name)
		m.add(rectElement, "bar", left, y-thickness/2, x(bar.Value)-left, thickness)
		if x(bar.High)-x(bar.Low) >= 2 {
			m.add(`<path class="whisker" d="M%.1f %.1fv8m0 -4H%.1fm0 -4v8"/>`, x(bar.Low), y-4, x(bar.High))
		}
		m.add(textElement+"</g>", "value", x(max(bar.Value, bar.High))+7, y+4.5, b.Format(bar.Value))
	}
	bottom := top + float64(len(b.Bars))*pitch
	m.add(lineElement, "axis", left, top, left, bottom)
	return m, bottom
}
