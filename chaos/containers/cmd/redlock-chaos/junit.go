package main

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

const junitHelp = "`file` to write the results to, as JUnit XML"

// A junit is a result in the format of JUnit: a suite for each scenario, and a test for each invariant.
type junit struct {
	XMLName xml.Name     `xml:"testsuites"`
	Suites  []junitSuite `xml:"testsuite"`
}

type junitSuite struct {
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Skipped  int         `xml:"skipped,attr,omitempty"`
	Seconds  float64     `xml:"time,attr,omitempty"`
	Cases    []junitCase `xml:"testcase"`

	names map[string]int // how many tests have each name
}

type junitCase struct {
	Suite   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Failure *junitFailure `xml:"failure"`
	Skipped *junitFailure `xml:"skipped"`
}

type junitFailure struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// add adds a test, which fails if there are lines about it. Repeated names are numbered, because GitLab shows only the
// first test of a name.
func (s *junitSuite) add(name string, lines ...string) {
	if s.names == nil {
		s.names = make(map[string]int)
	}
	if s.names[name]++; s.names[name] > 1 {
		name = fmt.Sprintf("%s (%d)", name, s.names[name])
	}
	test := junitCase{Suite: s.Name, Name: name}
	if s.Tests++; len(lines) > 0 {
		s.Failures++
		test.Failure = &junitFailure{Message: lines[0], Text: strings.Join(lines, "\n")}
	}
	s.Cases = append(s.Cases, test)
}

// skip adds a test that had nothing to check.
func (s *junitSuite) skip(name, reason string) {
	s.add(name)
	s.Skipped++
	s.Cases[len(s.Cases)-1].Skipped = &junitFailure{Message: reason}
}

func (j junit) write(w io.Writer) error {
	text, err := xml.MarshalIndent(j, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, text)
	return err
}

func junitOf(results *campaign.Results) (j junit) {
	if results.Err != "" {
		s := junitSuite{Name: "campaign"}
		s.add("complete", results.Err)
		j.Suites = append(j.Suites, s)
	}
	for _, run := range results.Runs {
		s := junitSuite{Name: run.Scenario, Seconds: run.Report.Lasted.Seconds()}
		for _, v := range run.Report.Verdicts {
			if v.Unchecked != "" && v.OK() {
				s.skip(v.Invariant, v.Unchecked)
				continue
			}
			var lines []string
			if v.MustBreak && !v.OK() {
				lines = []string{"a violation was expected, but none was detected"}
			}
			for _, violation := range v.Violations {
				if !v.OK() {
					lines = append(lines, fmt.Sprintf("at %v: %s", violation.At, violation.Text))
				}
			}
			s.add(v.Invariant, lines...)
		}
		var played []string // problems other than violations: too little coverage, or a scenario that could not run
		if run.Err != "" || len(run.Report.Short) > 0 {
			played = run.Violations()
		}
		if run.Doubt != "" && !strings.HasSuffix(results.Err, run.Doubt) {
			played = append(played, "cannot tell: "+run.Doubt)
		}
		s.add("played", played...)
		j.Suites = append(j.Suites, s)
	}
	return j
}

// junitOfVerdict has a test for each group of findings and for each fault.
func junitOfVerdict(v *trace.Verdict) junit {
	s := junitSuite{Name: "histories"}
	for _, group := range v.Groups {
		var lines []string
		for _, f := range group.First {
			lines = append(lines, f.String(), "likely cause: "+f.Cause)
		}
		if more := group.Count - len(group.First); more > 0 {
			lines = append(lines, fmt.Sprintf("and %d more", more))
		}
		s.add(fmt.Sprintf("%s: %s", group.First[0].Lock, strings.ToLower(string(group.First[0].What))), lines...)
	}
	for _, f := range v.Faults {
		s.add(fmt.Sprintf("%s:%d", f.File, f.Line), f.String())
	}
	if v.Lacking != "" {
		s.add("locks", v.Lacking)
	} else if s.Tests == 0 {
		s.add("locks")
	}
	for _, text := range v.Unchecked {
		name, reason, _ := strings.Cut(text, ": ")
		s.skip(name, reason)
	}
	return junit{Suites: []junitSuite{s}}
}
