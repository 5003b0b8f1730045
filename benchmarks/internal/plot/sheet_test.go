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
