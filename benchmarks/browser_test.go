package benchmarks

import (
	"image"
	"image/color"
	"image/png"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// In a real browser, every line of every chart has a visible size and the right color, in light and in dark mode.
// TestWritePage_ShowsEveryChartAndTable checks without a browser that all lines exist.
func TestProvePage_RendersEveryLineInBrowser(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	page := filepath.Join(t.TempDir(), "page.html")
	testkit.Must(t, os.WriteFile(page, []byte(pageWithSizeProbe(t)), 0o600))
	sizes := drawnSize.FindAllStringSubmatch(browse(t, page, "--dump-dom"), -1)
	if len(sizes) == 0 {
		t.Fatal("the browser drew no chart lines, want some")
	}
	figures := make(map[string]bool)
	for _, size := range sizes {
		figures[size[1]] = true
		width, _ := strconv.Atoi(size[3])
		height, _ := strconv.Atoi(size[4])
		if max(width, height) < 50 || height > 1000 {
			t.Errorf("figure %s: the line of %s is %d pixels wide and %d high, want at least 50 in one direction and a height of at most 1000", size[1], size[2], width, height)
		}
	}
	if want := 21 + len(Faults)*len(Operations); len(figures) != want {
		t.Errorf("lines were drawn in %d figures, want %d", len(figures), want)
	}
	t.Logf("%d lines in %d figures", len(sizes), len(figures))
	for scheme, colors := range schemes {
		picture := filepath.Join(t.TempDir(), scheme.name+".png")
		browse(t, page, "--screenshot="+picture, "--window-size=1400,5600", "--blink-settings=preferredColorScheme="+scheme.setting)
		checkPicture(t, scheme.name, picture, colors)
	}
}

// pageWithSizeProbe returns the results page with an added script that records the rendered size of each chart line.
func pageWithSizeProbe(t *testing.T) string {
	t.Helper()
	var page strings.Builder
	testkit.Must(t, storedResults(t).WritePage(&page))
	return strings.Replace(page.String(), "</body>", `<script>
document.getElementById("unfold").click();
document.querySelectorAll("figure > svg .series").forEach(function (s) {
  var box = s.querySelector(".line").getBoundingClientRect();
  var note = document.createElement("i");
  note.dataset.drawn = [s.closest("figure").id, s.dataset.series, Math.round(box.width), Math.round(box.height)].join("|");
  document.body.append(note);
});
</script></body>`, 1)
}

var drawnSize = regexp.MustCompile(`data-drawn="([^|"]+)\|([^|"]+)\|(\d+)\|(\d+)"`)

// browse opens a page in a headless browser without network access, and returns its output.
func browse(t *testing.T, page string, args ...string) string {
	t.Helper()
	binary := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			binary = path
			break
		}
	}
	if binary == "" {
		t.Fatal("no chromium on the PATH: scripts/ensure browser installs one on Debian")
	}
	args = append([]string{
		"--headless", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--user-data-dir=" + t.TempDir(),
		"--host-resolver-rules=MAP * ~NOTFOUND", "--disable-background-networking",
	}, args...)
	out, err := exec.CommandContext(t.Context(), binary, append(args, "file://"+page)...).Output()
	if err != nil {
		t.Fatalf("%s: %v", binary, err)
	}
	return string(out)
}

type scheme struct{ name, setting string }

// schemes maps the light and the dark mode to the expected colors: the background, then the first two lines.
var schemes = map[scheme][]color.RGBA{
	{"light", "1"}: {{0xfb, 0xfb, 0xfa, 0xff}, {0x0b, 0x57, 0xd0, 0xff}, {0x4c, 0x8f, 0xb8, 0xff}},
	{"dark", "0"}:  {{0x13, 0x15, 0x17, 0xff}, {0x7f, 0xb0, 0xff, 0xff}, {0x74, 0xa3, 0xbd, 0xff}},
}

func checkPicture(t *testing.T, scheme, path string, colors []color.RGBA) {
	t.Helper()
	file, err := os.Open(path)
	testkit.Must(t, err)
	defer file.Close()
	picture, err := png.Decode(file)
	testkit.Must(t, err)
	for i, want := range colors {
		if pixels := countPixels(picture, want); pixels < 500 {
			t.Errorf("%s mode: color %d (%v) covers %d pixels of the screenshot, want at least 500", scheme, i, want, pixels)
		}
	}
}

// countPixels returns the number of pixels whose channels are each within 2 of want.
func countPixels(picture image.Image, want color.RGBA) int {
	near := func(a uint32, b uint8) bool { return math.Abs(float64(a>>8)-float64(b)) <= 2 }
	pixels, bounds := 0, picture.Bounds()
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			if r, g, b, _ := picture.At(x, y).RGBA(); near(r, want.R) && near(g, want.G) && near(b, want.B) {
				pixels++
			}
		}
	}
	return pixels
}
