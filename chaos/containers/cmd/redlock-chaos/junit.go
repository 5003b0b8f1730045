package main

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

const junitHelp = "`file` for the results in JUnit's format, which CI services show"

// A junit is a result in the format of JUnit: a suite for each scenario, and a test for each invariant.
type junit struct {
	XMLName xml.Name     `xml:"testsuites"`
	Suites  []junitSuite `xml:"testsuite"`
}

type junitSuite struct {
	Name     string      `xml:"name,attr"`
	Tests    int         `xml:"tests,attr"`
	Failures int         `xml:"failures,attr"`
	Seconds  float64     `xml:"time,attr,omitempty"`
	Cases    []junitCase `xml:"testcase"`
}

type junitCase struct {
	Suite   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Failure *junitFailure `xml:"failure"`
}

type junitFailure struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// add adds a test, which fails if there are lines about it.
func (s *junitSuite) add(name string, lines ...string) {
	test := junitCase{Suite: s.Name, Name: name}
	if s.Tests++; len(lines) > 0 {
		s.Failures++
		test.Failure = &junitFailure{Message: lines[0], Text: strings.Join(lines, "\n")}
	}
	s.Cases = append(s.Cases, test)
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
			var lines []string
			if v.MustBreak && !v.OK() {
				lines = []string{"it had to be violated, and was not"}
			}
			for _, violation := range v.Violations {
				if !v.OK() {
					lines = append(lines, fmt.Sprintf("at %v: %s", violation.At, violation.Text))
				}
			}
			s.add(v.Invariant, lines...)
		}
		var played []string // what is no invariant: it did too little, or could not be played
		if run.Err != "" || len(run.Report.Short) > 0 {
			played = run.Violations()
		}
		s.add("played", played...)
		j.Suites = append(j.Suites, s)
	}
	return j
}

func junitOfTrace(t *trace.Trace) junit {
	s := junitSuite{Name: "histories"}
	for _, f := range t.Judge() {
		s.add(fmt.Sprintf("%s: %s", f.Lock, strings.ToLower(string(f.What))), f.String(), "likely cause: "+f.Cause)
	}
	for _, f := range t.Faults {
		s.add(fmt.Sprintf("%s:%d", f.File, f.Line), f.String())
	}
	if lacking := trace.Lacking(t.History); s.Tests == 0 && lacking != "" {
		s.add("locks", lacking)
	} else if s.Tests == 0 {
		s.add("locks")
	}
	return junit{Suites: []junitSuite{s}}
}
