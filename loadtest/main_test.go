package loadtest

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// notes are what a run told of its progress.
type notes struct {
	t         testing.TB
	intervals int
	faults    []fault.Event
}

func (n *notes) Stage(text string)                    { n.t.Log(text) }
func (n *notes) Interval(_ report.Interval, _ string) { n.intervals++ }
func (n *notes) Fault(e fault.Event)                  { n.faults = append(n.faults, e); n.t.Log(e) }
func (n *notes) Baseline(b report.Baseline)           { n.t.Log(b.Name, b.Rate) }
