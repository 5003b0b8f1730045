// Command publish generates the published tables and plots, so that no figure is copied by hand: those of docs/benchmarks.md
// and docs/design/benchmarks.md, the headline of README.md, and the results of the chaos harness. Run it in the root of the repository:
//
//	go run ./benchmarks/publish benchmarks/results/results.json           # publishes a run of "make bench"
//	go run ./benchmarks/publish -trials benchmarks/results/trials.jsonl   # publishes a run of "make failover"
//	go run ./benchmarks/publish -campaign chaos/report/results.json       # publishes a run of "make chaos"
//	go run ./benchmarks/publish                                           # generates the pages again from the stored figures
//
// Several files of "make bench" are combined if they were measured with the same plan, commit and machine. If two of them
// contain the same scenario, the later argument wins.
//
// The figures that the pages use are stored in the folder data, beside the events of the timelines. In the pages, only the text
// between <!-- benchmark:NAME --> and <!-- /benchmark:NAME --> is replaced. Nothing is written if a figure is missing, or if its
// scenario failed.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
	"github.com/quorumlock/quorumlock/chaos/trialreport"
)

// Paths relative to the root of the repository.
const (
	figuresFile  = "benchmarks/publish/data/figures.json"
	trialsFile   = "benchmarks/publish/data/trials.jsonl"
	chaosFile    = "benchmarks/publish/data/chaos.json"
	restartFile  = "benchmarks/publish/data/restart.json"
	failoverFile = "benchmarks/publish/data/failover.json"

	summaryFile     = "docs/benchmarks.md"
	tablesFile      = "docs/design/benchmarks.md"
	readmeFile      = "README.md"
	suiteReadmeFile = "benchmarks/README.md"
	chaosReadmeFile = "chaos/README.md"
	plotsFolder     = "docs/plots"
)

// runs names the files with new results. For a command without a file, the stored figures are used.
type runs struct {
	bench    []string
	trials   string
	campaign string
}

func main() {
	var r runs
	flag.StringVar(&r.trials, "trials", "", "the `file` with the results of make failover")
	flag.StringVar(&r.campaign, "campaign", "", "the `file` with the results of make chaos")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run ./benchmarks/publish [flags] [results.json ...]")
		flag.PrintDefaults()
	}
	flag.Parse()
	r.bench = flag.Args()
	if err := publish(".", r); err != nil {
		fmt.Fprintln(os.Stderr, "publish:", err)
		os.Exit(1)
	}
	for _, source := range [][2]string{{"bench", strings.Join(r.bench, " ")}, {"failover", r.trials}, {"chaos", r.campaign}} {
		fmt.Fprintf(os.Stderr, "make %s: published %s\n", source[0], cmp.Or(source[1], "the stored figures"))
	}
}

// publish writes everything that is generated.
func publish(root string, from runs) error {
	files, err := generate(root, from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(root, plotsFolder), 0o755); err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(files)) {
		if err := os.WriteFile(filepath.Join(root, path), []byte(files[path]), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// generate returns the content of every generated file by its path.
func generate(root string, from runs) (map[string]string, error) {
	out := &output{files: make(map[string]string), pages: make(map[string]map[string]string)}
	if err := errors.Join(out.addBench(root, from.bench), out.addTrials(root, from.trials), out.addChaos(root, from.campaign)); err != nil {
		return nil, err
	}
	for path, regions := range out.pages {
		text, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			return nil, err
		}
		if out.files[path], err = replaceRegions(string(text), regions); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return out.files, nil
}

// An output collects what is generated, by path: whole files, and the regions of pages.
type output struct {
	files map[string]string
	pages map[string]map[string]string
}

func (o *output) addRegions(page string, regions map[string]string) {
	maps.Copy(regions, o.pages[page])
	o.pages[page] = regions
}

func (o *output) addBench(root string, results []string) error {
	f, err := readStored[figures](filepath.Join(root, figuresFile))
	if len(results) > 0 {
		f, err = extractAll(results)
	}
	if err != nil {
		return err
	}
	restart, err := timeline.Read(filepath.Join(root, restartFile))
	if err != nil {
		return err
	}
	failover, err := timeline.Read(filepath.Join(root, failoverFile))
	if err != nil {
		return err
	}
	r := newReport(f)
	o.addRegions(tablesFile, r.regions(restart)) // first, because the summary counts the results of these tables
	o.addRegions(summaryFile, map[string]string{"summary": r.summary(), "capacity": r.capacity(), "setup": r.setup()})
	o.addRegions(readmeFile, map[string]string{"headline": r.headline(), "failover": r.failover(failover)})
	if err := r.err(); err != nil {
		return err
	}
	maps.Copy(o.files, r.plots)
	o.files[figuresFile], err = encode(f.only(r.used))
	return err
}

func (o *output) addTrials(root, results string) error {
	t, err := readTrials(cmp.Or(results, filepath.Join(root, trialsFile)))
	if err != nil {
		return err
	}
	o.addRegions(tablesFile, t.regions())
	o.addRegions(suiteReadmeFile, map[string]string{"trials-origin": t.origin()})
	text, err := trialreport.Encode(t)
	o.files[trialsFile] = string(text)
	return err
}

func (o *output) addChaos(root, results string) error {
	f, err := readStored[chaosFigures](filepath.Join(root, chaosFile))
	if results != "" {
		f, err = extractChaos(results)
	}
	if err != nil {
		return err
	}
	o.addRegions(chaosReadmeFile, map[string]string{"chaos": f.summary()})
	o.files[chaosFile], err = encode(f)
	return err
}

var regionStart = regexp.MustCompile(`<!-- benchmark:(\S+) -->`)

// replaceRegions replaces the text between the markers of each region, and keeps the page's line endings.
func replaceRegions(page string, regions map[string]string) (string, error) {
	if strings.Contains(page, "\r\n") {
		replaced, err := replaceRegions(strings.ReplaceAll(page, "\r", ""), regions)
		return strings.ReplaceAll(replaced, "\n", "\r\n"), err
	}
	for _, marker := range regionStart.FindAllStringSubmatch(page, -1) {
		if _, known := regions[marker[1]]; !known {
			return "", fmt.Errorf("%s is no generated region: want one of %q", marker[0], slices.Sorted(maps.Keys(regions)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(regions)) {
		begin, end := "<!-- benchmark:"+name+" -->", "<!-- /benchmark:"+name+" -->"
		before, rest, _ := strings.Cut(page, begin+"\n")
		_, after, found := strings.Cut(rest, end)
		if !found || strings.Count(page, begin) != 1 || strings.Count(page, end) != 1 {
			return "", fmt.Errorf("want exactly one line %s, and one line %s below it", begin, end)
		}
		page = before + begin + "\n" + strings.TrimSpace(regions[name]) + "\n" + end + after
	}
	return page, nil
}
