package plot

import (
	"strings"
	"testing"
)

// librsvg, which many image viewers use, draws an element black if its color is a CSS variable.
func TestSheet_UsesNoCSSVariables(t *testing.T) {
	svg := Sheet{Panels: []Panel{Lanes{Groups: []Group{{Lanes: []Lane{{Busy: Period{To: 1}}}}}}}}.SVG()
	if _, use, found := strings.Cut(svg, "var("); found {
		t.Errorf("the image uses var(%.20s..., want literal colors only", use)
	}
}

// SVG paints elements in their order, so a frame that came later would cut through a label.
func TestLanes_DrawsFrameBehindLabels(t *testing.T) {
	lane := Lane{Busy: Period{To: 2, Label: "holding"}, Ending: "stops"}
	svg := Sheet{Panels: []Panel{Lanes{Groups: []Group{{Lanes: []Lane{lane}, Highlight: Period{From: 1, To: 3}}}}}}.SVG()
	_, above, _ := strings.Cut(svg, `<rect class="frame"`)
	if !strings.Contains(above, ">holding<") || !strings.Contains(above, ">stops<") {
		t.Errorf("want both labels after the frame in\n%s", svg)
	}
}
