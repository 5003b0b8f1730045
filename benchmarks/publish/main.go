// Command publish generates the tables and plots of docs/benchmarks.md and the headline of README.md, so that no figure is
// copied by hand. Run it in the root of the repository:
//
//	go run ./benchmarks/publish benchmarks/results/results.json   # publishes a run of "make bench"
//	go run ./benchmarks/publish                                   # generates the pages again from the stored figures
//
// Several files are combined if they were measured with the same plan, commit and machine. If two of them contain the
// same scenario, the later argument wins.
//
// The figures that the pages use are stored in data/figures.json, and the events of the timelines are read from
// data/restart.json and data/failover.json. In the pages, only the text between <!-- benchmark:NAME --> and
// <!-- /benchmark:NAME --> is replaced. Nothing is written if a figure is missing, or if its scenario failed.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/internal/timeline"
)

// Paths relative to the root of the repository.
const (
	figuresFile  = "benchmarks/publish/data/figures.json"
	restartFile  = "benchmarks/publish/data/restart.json"
	failoverFile = "benchmarks/publish/data/failover.json"
	pageFile     = "docs/benchmarks.md"
	readmeFile   = "README.md"
	plotsFolder  = "docs/plots"
)

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, "usage: go run ./benchmarks/publish [results.json ...]") }
	flag.Parse()
	if err := publish(".", flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "publish:", err)
		os.Exit(1)
	}
}

// publish writes everything that is generated from the results or, if there are none, from the stored figures.
func publish(root string, results []string) error {
	files, err := generate(root, results)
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
func generate(root string, results []string) (map[string]string, error) {
	f, err := loadFigures(root, results)
	if err != nil {
		return nil, err
	}
	restart, err := timeline.Read(filepath.Join(root, restartFile))
	if err != nil {
		return nil, err
	}
	failover, err := timeline.Read(filepath.Join(root, failoverFile))
	if err != nil {
		return nil, err
	}
	r := newReport(f)
	pages := map[string]map[string]string{
		pageFile:   r.regions(restart),
		readmeFile: {"headline": r.headline(), "failover": r.failover(failover)},
	}
	if err := r.err(); err != nil {
		return nil, err
	}
	files := r.plots
	if files[figuresFile], err = f.only(r.used).encode(); err != nil {
		return nil, err
	}
	for path, regions := range pages {
		text, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			return nil, err
		}
		if files[path], err = replaceRegions(string(text), regions); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return files, nil
}

func loadFigures(root string, results []string) (*figures, error) {
	if len(results) == 0 {
		return readFigures(filepath.Join(root, figuresFile))
	}
	return extractAll(results)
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
