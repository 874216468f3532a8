package loadtest

import (
	"strings"

	"github.com/pyro-cluster/pyro-cluster/loadtest/report"
)

// okAtAnyRate is [report.Report].OK, apart from whether the machine was fast enough for the asked rate.
func okAtAnyRate(rep *report.Report) bool {
	for _, problem := range rep.Problems {
		if !strings.HasPrefix(problem, "the offered rate was not sustained") {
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
