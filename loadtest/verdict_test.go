package loadtest

import (
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// ofBusyMachine reports whether a busy machine can rightly have the problem.
func ofBusyMachine(problem string) bool {
	return strings.HasPrefix(problem, "the offered rate was not sustained") || strings.HasPrefix(problem, "the warm-up is shorter than a call")
}

// okAtAnyRate is [report.Report].OK, apart from whether the machine was fast enough for the asked rate.
func okAtAnyRate(rep *report.Report) bool {
	for _, problem := range rep.Problems {
		if !ofBusyMachine(problem) {
			return false
		}
	}
	for _, slo := range rep.SLO {
		if !slo.OK {
			return false
		}
	}
	return true
}
