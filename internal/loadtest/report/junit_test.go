package report

import (
	"bytes"
	"encoding/xml"
	"io"
	"slices"
	"testing"
)

// failedCases reads a JUnit report as a CI system would.
func failedCases(t *testing.T, write func(io.Writer) error) []string {
	t.Helper()
	var b bytes.Buffer
	if err := write(&b); err != nil {
		t.Fatal(err)
	}
	var document struct {
		Suite junitSuite `xml:"testsuite"`
	}
	if err := xml.Unmarshal(b.Bytes(), &document); err != nil {
		t.Fatal(err)
	}
	suite := document.Suite
	var failed []string
	for _, c := range suite.Cases {
		if c.Failure != nil {
			failed = append(failed, c.Name)
		}
	}
	if suite.Tests != len(suite.Cases) || suite.Failures != len(failed) {
		t.Errorf("the counts do not match the cases:\n%s", &b)
	}
	return failed
}

func TestJUnitFailsWheneverTheRunDoes(t *testing.T) {
	t.Parallel()
	holds := Check{Want: "errors=0", OK: true}
	broken := &Script{
		Tasks:        []Task{{Name: "look"}, {Name: "pay"}},
		WrongAnswers: []WrongAnswer{{Task: "pay", Count: 1, Message: "\x00 <b> ]]> \xff"}},
		Checks:       []Check{{Want: "books_balance"}},
	}
	searches := []Search{{Rate: 100, Limit: LimitSLO}, {Rate: 50, Limit: LimitUnfinished, Faults: []string{"kill:bank@1s"}}}
	for name, test := range map[string]struct {
		report interface{ WriteJUnit(io.Writer) error }
		want   []string
	}{
		"ok":        {&Report{OK: true, SLO: []Check{holds}, DroppedSLO: []string{"p99<1s"}, Warnings: []string{"idle"}}, nil},
		"missed":    {&Report{SLO: []Check{holds, {Want: "p99<1s"}}}, []string{"SLO p99<1s", "result"}},
		"cut short": {&Report{SLO: []Check{holds}, Problems: []string{"cut short"}}, []string{"result"}},
		"script":    {&Report{Script: broken}, []string{"check books_balance", "asserts of pay", "result"}},
		"search":    {&Capacity{Searches: searches}, []string{"capacity with kill:bank@1s", "result"}},
	} {
		if got := failedCases(t, test.report.WriteJUnit); !slices.Equal(got, test.want) {
			t.Errorf("%s: got the failures %q, want %q", name, got, test.want)
		}
	}
}
