package loadtest

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// addWarnings adds to an evaluated report the reasons why the run proves less than it seems to.
// Warnings do not fail the run.
func addWarnings(rep *report.Report) {
	warnOfWaits(rep)
	if hasRefusedConnections(rep) {
		rep.Warnings = append(rep.Warnings, fmt.Sprintf("a server had no room for the connections of up to %d callers: "+
			"raise its limit (PYRO_THREADPOOL_SIZE in stock Pyro5), or give fewer --callers", rep.Load.Callers))
	}
	if rep.Generator.GrowingWork != "" {
		rep.Warnings = append(rep.Warnings, "the latency of "+rep.Generator.GrowingWork+
			" kept growing, so a longer run would do worse: lower --rate, or speed up what it waits for")
	}
	if rep.Script != nil {
		warnOfTasksThatNeverReturned(rep)
		warnOfIdleKills(rep)
	}
}

// hasRefusedConnections reports whether calls failed because a server had reached its limit of connections.
func hasRefusedConnections(rep *report.Report) bool {
	return slices.ContainsFunc(rep.Messages, func(m report.Message) bool { return strings.Contains(m.Text, "no free workers") })
}

// callersToAdvise adds a margin to the callers that a run has needed, since the next run will differ.
func callersToAdvise(needed int) int {
	const margin = 1.25
	if needed == 0 {
		return 0
	}
	callers := margin * float64(needed)
	roundTo := math.Pow(10, math.Floor(math.Log10(callers)))
	return min(int(math.Ceil(callers/roundTo)*roundTo), maxCallers)
}

// warnOfWaits notes that calls found no free caller.  That is a problem if it may be why a condition is
// missed, and otherwise a warning.
func warnOfWaits(rep *report.Report) {
	g := rep.Generator
	if g.Waited == 0 {
		return
	}
	text := fmt.Sprintf("%d of %d calls had to wait in the generator, because --callers is %d and all were busy. "+
		"Latencies and recovery times include that wait: give --callers %d to measure the target alone%s",
		g.Waited, g.Due, rep.Load.Callers, g.NeededCallers, g.CallersProviso())
	hasMissed := slices.ContainsFunc(rep.SLO, func(c report.Check) bool { return !c.OK })
	if hasMissed {
		rep.Problems = append(rep.Problems, text)
	} else {
		rep.Warnings = append(rep.Warnings, text)
	}
}

func warnOfTasksThatNeverReturned(rep *report.Report) {
	for _, task := range rep.Works {
		var text string
		switch {
		case task.Good > task.Expected:
			continue
		case task.Expected > 0:
			text = fmt.Sprintf("%s never returned normally, and raised an expected exception %d times, so the checks may prove nothing: "+
				`prepare the data that it needs, and let a check assert run["%[1]s"].ok`, task.Name, task.Expected)
		case task.Failed() > 0:
			text = fmt.Sprintf("%s never returned normally, and failed %d times: see its errors, and limit them with errors{%[1]s} in --slo",
				task.Name, task.Failed())
		default:
			text = fmt.Sprintf("%s never ran during the load: raise its weight, --rate or --duration", task.Name)
		}
		rep.Warnings = append(rep.Warnings, text)
	}
}

// warnOfIdleKills names the targets that were killed only while no task was running.
func warnOfIdleKills(rep *report.Report) {
	var kills []string
	metTask := map[string]bool{}
	for _, f := range rep.Faults {
		spec, err := fault.Parse(f.Spec)
		if err != nil || spec.Kind != fault.Kill {
			continue
		}
		name := label(spec, 1)
		if !slices.Contains(kills, name) {
			kills = append(kills, name)
		}
		metTask[name] = metTask[name] || mayHaveHitTask(rep, f)
	}
	idle := slices.DeleteFunc(kills, func(name string) bool { return metTask[name] })
	if len(idle) > 0 {
		rep.Warnings = append(rep.Warnings, fmt.Sprintf("no task was running at %s, so the run does not show what becomes of an interrupted one: "+
			"repeat the fault by adding ,every=5s to it, or raise --rate", strings.Join(idle, " and ")))
	}
}

// mayHaveHitTask reports whether a task was running when a fault was injected.  The generator does not
// know which server a task calls.
func mayHaveHitTask(rep *report.Report, f report.Fault) bool {
	// Each fault ends a phase, whose stragglers are the tasks that were running then.
	ended := slices.IndexFunc(rep.Phases, func(p report.Phase) bool { return p.To > f.At }) - 1
	if slices.ContainsFunc(rep.Stragglers, func(s report.Stragglers) bool { return s.Phase == ended }) {
		return true
	}
	if rep.Target.Kind == kindSpawned {
		return false
	}
	// A command of --fault-exec may have taken effect at any time while it ran.
	return slices.ContainsFunc(rep.Intervals, func(v report.Interval) bool {
		overlapsCommand := v.To > f.At && v.From < f.At+f.TookMS/1e3
		return overlapsCommand && v.Good+v.Failed() > 0
	})
}
