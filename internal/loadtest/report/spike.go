package report

import (
	"slices"
	"strings"
)

// isSpike reports whether the entry is a spike of the load, which a report treats as a fault.
func (f Fault) isSpike() bool { return strings.HasPrefix(f.Spec, "spike@") }

func (r *Report) hasSpikes() bool { return slices.ContainsFunc(r.Faults, Fault.isSpike) }

// targetCell names the targets of a fault for a table.  A spike has none, so it shows its rate instead.
func (r *Report) targetCell(f Fault) string {
	if rate := r.Load.asked((f.At + f.over()) / 2); f.isSpike() && rate != nil {
		return formatRate(*rate) + "/s"
	}
	return strings.Join(f.Targets, ", ")
}

// describeUnrecoveredSpike names the first spike from which the service has not recovered.  A spike suspends
// the test for a growing backlog and excuses failed calls, so nothing else would fail such a run.
func (r *Report) describeUnrecoveredSpike(SLO) string {
	if r.CutShort {
		return "" // the service had no time
	}
	for _, f := range r.Faults {
		switch {
		case !f.isSpike():
		case f.RecoveryMS == nil:
			return "no call succeeded before " + f.Spec + " or an earlier fault, so its normal service is unknown: begin them later"
		case len(f.Unrecovered) > 0:
			return "no normal answer followed " + f.Spec + " for " + strings.Join(f.Unrecovered, ", ") + ": " + adviceOnSpikes
		case *f.RecoveryMS == notRecovered:
			return "it was still degraded from " + f.Spec + " when the load ended: " + adviceOnSpikes
		}
	}
	return ""
}

const adviceOnSpikes = "let the service shed load, or run for longer if it may take more time"
