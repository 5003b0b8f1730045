package plot

// Lanes is a panel that shows what several actors did over time.
type Lanes struct {
	X      Axis   // linear
	Moment Period // a vertical line through all groups, at From
	Groups []Group
}

// A Group is a heading with the lanes of some actors.
type Group struct {
	Title     string
	Class     int // see Series
	Lanes     []Lane
	Highlight Period // framed behind all lanes of the group
}

// A Lane shows when one actor was busy, and when it waited.
type Lane struct {
	Name          string
	Busy, Waiting Period
	Ending        string // why the busy period ended; it is written after that period
}

// A Period is a labeled part of the time axis. It is not drawn if it is empty.
type Period struct {
	From, To float64
	Label    string
}

// The layout of lanes.
const (
	lanesLeft     = 170.0
	lanePitch     = 38.0
	laneThickness = 26.0
	groupGap      = 46.0
)

func (Lanes) legend() []Series { return nil }

func (l Lanes) panel(width float64) (*markup, float64) {
	const top = 26.0
	bottom := top
	var ends []float64
	for _, g := range l.Groups {
		bottom += float64(len(g.Lanes))*lanePitch + groupGap
		for _, lane := range g.Lanes {
			ends = append(ends, lane.Busy.To, lane.Waiting.To)
		}
	}
	c := &canvas{left: lanesLeft, right: width - 10, xAxis: l.X.fit(ends)}
	for _, t := range c.xAxis.ticks {
		c.add(lineElement, "grid", c.x(t), top, c.x(t), bottom)
		c.add(textElement, "tick x", c.x(t), bottom+17, l.X.format(t))
	}
	c.add(lineElement, "axis", c.left, bottom, c.right, bottom)
	c.add(textElement, "label", (c.left+c.right)/2, bottom+38, l.X.Label)
	c.add(lineElement, "moment", c.x(l.Moment.From), top-6, c.x(l.Moment.From), bottom)
	c.add(textElement, "strong middle", c.x(l.Moment.From), top-13, l.Moment.Label)
	y := top + 12
	for _, g := range l.Groups {
		c.drawGroup(g, y)
		y += float64(len(g.Lanes))*lanePitch + groupGap
	}
	return &c.markup, bottom + 42
}

// drawGroup draws the lanes of a group below top.
func (c *canvas) drawGroup(g Group, top float64) {
	height := float64(len(g.Lanes)) * lanePitch
	c.add(textElement, "heading", 0.0, top+height/2+5, g.Title)
	if h := g.Highlight; h.To > h.From { // first, so that the frame crosses no label
		c.add(rectElement, "frame", c.x(h.From), top, c.x(h.To)-c.x(h.From), height)
		c.add(textElement, "strong", c.x(h.From)+4, top+height+18, h.Label)
	}
	for i, lane := range g.Lanes {
		y := top + (float64(i)+0.5)*lanePitch
		c.add(textElement, "subtitle end", c.left-10, y+4.5, lane.Name)
		c.drawPeriod(lane.Waiting, y, "idle", "subtitle")
		c.add(`<g class="s%d">`, g.Class)
		c.drawPeriod(lane.Busy, y, "bar", "on-bar")
		c.add("</g>")
		if lane.Ending != "" {
			c.add(textElement, "subtitle", c.x(lane.Busy.To)+8, y+4.5, lane.Ending)
		}
	}
}

// drawPeriod draws a block that is centered at y, with the label inside.
func (c *canvas) drawPeriod(p Period, y float64, class, labelClass string) {
	if p.To > p.From {
		c.add(rectElement, class, c.x(p.From), y-laneThickness/2, c.x(p.To)-c.x(p.From), laneThickness)
		c.add(textElement, labelClass, c.x(p.From)+8, y+4.5, p.Label)
	}
}
