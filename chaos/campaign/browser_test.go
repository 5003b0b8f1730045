package campaign

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// In a real browser, every lane, band and line of the report page is visible. The mark for the example's overlap spans the
// lanes of both holders, and zooming in enlarges it.
func TestProvePage_RendersInBrowser(t *testing.T) {
	testkit.SkipUnlessFullRun(t)
	var text strings.Builder
	if err := example().WritePage(&text); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(t.TempDir(), "page.html")
	if err := os.WriteFile(page, []byte(strings.Replace(text.String(), "</body>", measure+"</body>", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	boxes := make(map[string][]box)
	for _, m := range drawn.FindAllStringSubmatch(browse(t, page), -1) {
		b := box{}
		for i, to := range []*int{&b.left, &b.top, &b.width, &b.height} {
			*to, _ = strconv.Atoi(m[2+i])
		}
		boxes[m[1]] = append(boxes[m[1]], b)
	}
	for _, want := range []string{
		"lane n1", "lane n5", "lane c1", "lane c2", "band kill-wiped", "band stop-client", "line p50", "line p99", "overlap c1,c2",
		"span down", "span forgot", "span quarantined", "span holding", "span waiting", "span jeopardy", "span lost", "span stopped",
	} {
		if len(boxes[want]) == 0 || boxes[want][0].width < 1 || boxes[want][0].height < 1 {
			t.Errorf("%s is drawn as %v", want, boxes[want])
		}
	}
	if t.Failed() {
		t.Fatalf("drawn: %v", boxes)
	}
	over, one, other := boxes["overlap c1,c2"][0], boxes["lane c1"][0], boxes["lane c2"][0]
	if over.top > one.top || over.top+over.height < other.top+other.height {
		t.Errorf("the overlap %v does not reach from %v to %v", over, one, other)
	}
	// The overlap lasts 100 ms in a run of 30 s, so it would be invisible without a minimum width.
	if over.width < 3 {
		t.Errorf("the overlap is %d wide", over.width)
	}
	if zoomed := boxes["zoomed overlap c1,c2"]; len(zoomed) != 1 || zoomed[0].width < 50 {
		t.Errorf("zoomed in, the overlap is %v", zoomed)
	}
	if len(boxes["text"]) != 1 {
		t.Error("pointing at the overlap shows nothing")
	}
}

// A box is the position and size of an element in pixels.
type box struct{ left, top, width, height int }

var drawn = regexp.MustCompile(`data-drawn="([^|"]+)\|(-?\d+)\|(-?\d+)\|(\d+)\|(\d+)"`)

// measure records the positions of all elements, then zooms in on the overlap and points at it.
const measure = `<script>
(function () {
  function note(name, e) {
    var b = e.getBoundingClientRect(), i = document.createElement("i");
    i.dataset.drawn = [name, Math.round(b.left), Math.round(b.top + scrollY), Math.round(b.width), Math.round(b.height)].join("|");
    document.body.append(i);
  }
  [["lane", ".lane"], ["band", ".band"], ["line", "[data-line]"], ["overlap", ".overlap"]].forEach(function (k) {
    document.querySelectorAll(k[1]).forEach(function (e) { note(k[0] + " " + e.dataset[k[0]], e); });
  });
  document.querySelectorAll(".span").forEach(function (e) { note("span " + e.dataset.state, e); });
  document.getElementById("next").click();
  document.querySelectorAll(".overlap").forEach(function (e) {
    note("zoomed overlap " + e.dataset.overlap, e);
    e.dispatchEvent(new PointerEvent("pointermove", { bubbles: true, clientX: 100, clientY: 100 }));
  });
  var tip = document.getElementById("tip");
  if (/both held invoice:42/.test(tip.textContent) && tip.style.display === "block") { note("text", tip); }
})();
</script>`

// browse opens a page in a headless browser without network access, and returns its document.
func browse(t *testing.T, page string) string {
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
	out, err := exec.CommandContext(t.Context(), binary, "--headless", "--no-sandbox", "--disable-gpu", "--user-data-dir="+t.TempDir(),
		"--host-resolver-rules=MAP * ~NOTFOUND", "--disable-background-networking", "--window-size=1400,1600",
		"--dump-dom", "file://"+page).Output()
	if err != nil {
		t.Fatalf("%s: %v", binary, err)
	}
	return string(out)
}
