package report

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// junitSuite is a test suite in the XML format of JUnit, which CI systems show.
type junitSuite struct {
	Name      string      `xml:"name,attr"`
	Tests     int         `xml:"tests,attr"`
	Failures  int         `xml:"failures,attr"`
	Errors    int         `xml:"errors,attr"` // Jenkins' schema requires it; it is always 0
	Skipped   int         `xml:"skipped,attr"`
	Timestamp string      `xml:"timestamp,attr"`
	Cases     []junitCase `xml:"testcase"`
}

type junitCase struct {
	Class   string       `xml:"classname,attr"`
	Name    string       `xml:"name,attr"`
	Failure *junitReason `xml:"failure"`
	Skipped *junitReason `xml:"skipped"`
	Output  string       `xml:"system-out,omitempty"`
}

// junitReason has its text twice, since some systems show only the attribute, and others only the content.
type junitReason struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

const junitTime = "2006-01-02T15:04:05"

// WriteJUnit writes a JUnit report.  It has a test case for each condition, each check, and the asserts of
// each task.  A last case, "result", fails whenever the run does.  A run that cannot start, as with a
// broken script, has no report.
func (r *Report) WriteJUnit(w io.Writer) error {
	suite := junitSuite{Name: r.title(), Timestamp: r.Started.Format(junitTime)}
	for _, c := range r.SLO {
		suite.add("SLO "+c.Want, c.OK, c.Got)
	}
	suite.addDropped(r.DroppedSLO)
	if r.Script != nil {
		suite.addScript(r.Script)
	}
	suite.addResult(r.OK, r.headline(), r.Problems, r.Warnings)
	return suite.write(w)
}

// WriteJUnit writes a JUnit report with a test case for each search, and a last one, "result".
func (c *Capacity) WriteJUnit(w io.Writer) error {
	suite := junitSuite{Name: c.title(), Timestamp: c.Started.Format(junitTime)}
	for _, s := range c.Searches {
		hasFoundRate := s.Rate > 0 && s.Limit != LimitUnfinished
		suite.add("capacity "+s.Title(), hasFoundRate, s.headline()+"\n"+s.Detail)
	}
	suite.addDropped(c.DroppedSLO)
	suite.addResult(c.OK, c.headline(), c.Problems, c.caveats())
	return suite.write(w)
}

func (s *junitSuite) add(name string, ok bool, text string) {
	c := junitCase{Class: s.Name, Name: name}
	if ok {
		c.Output = text
	} else {
		firstLine, _, _ := strings.Cut(text, "\n")
		c.Failure = &junitReason{Message: firstLine, Text: text}
		s.Failures++
	}
	s.Cases = append(s.Cases, c)
}

func (s *junitSuite) skip(name, why string) {
	s.Cases = append(s.Cases, junitCase{Class: s.Name, Name: name, Skipped: &junitReason{Message: why}})
	s.Skipped++
}

func (s *junitSuite) addDropped(conditions []string) {
	for _, text := range conditions {
		s.skip("SLO "+text, whyDropped)
	}
}

func (s *junitSuite) addScript(script *Script) {
	for _, c := range script.Checks {
		s.add("check "+c.Want, c.OK, c.Got)
	}
	for _, name := range script.UnfinishedChecks {
		s.skip("check "+name, "the run was cut short")
	}
	for _, task := range script.Tasks {
		var failed []string
		for _, w := range script.WrongAnswers {
			if w.Task == task.Name {
				assert := strings.TrimSuffix(w.Code+": "+w.Message, ": ")
				failed = append(failed, fmt.Sprintf("%s at %s:%d: %s", display.GroupedCount(int(w.Count), "wrong answer"), w.File, w.Line, assert))
			}
		}
		s.add("asserts of "+task.Name, len(failed) == 0, strings.Join(failed, "\n"))
	}
}

func (s *junitSuite) addResult(ok bool, headline string, problems, warnings []string) {
	lines := []string{headline}
	for _, text := range problems {
		lines = append(lines, "problem: "+text)
	}
	for _, text := range warnings {
		lines = append(lines, "warning: "+text)
	}
	s.add("result", ok, strings.Join(lines, "\n"))
}

func (s *junitSuite) write(w io.Writer) error {
	s.Tests = len(s.Cases)
	document := struct {
		XMLName xml.Name    `xml:"testsuites"`
		Suite   *junitSuite `xml:"testsuite"`
	}{Suite: s}
	text, err := xml.MarshalIndent(document, "", "  ")
	if err != nil {
		return fmt.Errorf("report: write JUnit: %w", err)
	}
	_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, text)
	return err
}
