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
