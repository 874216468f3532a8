package loadtest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/script"
)

// versionCoverage finds the tasks that never returned normally while a deployed version served alone.
// Their runs against the other version would hide that.
type versionCoverage struct {
	deployedBy fault.Spec
	countsThen map[string]script.Counts // nil unless a version serves alone
	warnings   []string
}

// begin notes the counts of the tasks when a rollout or rollback is complete.
func (v *versionCoverage) begin(deployedBy fault.Spec, counts map[string]script.Counts) {
	v.deployedBy, v.countsThen = deployedBy, counts
}

// end compares the counts when that version is about to be replaced, or the run is over.
func (v *versionCoverage) end(counts map[string]script.Counts) {
	var untested []string
	for task, then := range v.countsThen {
		if then.OK > 0 && counts[task].OK == then.OK {
			untested = append(untested, task)
		}
	}
	v.countsThen = nil
	if len(untested) == 0 {
		return
	}
	slices.Sort(untested)
	v.warnings = append(v.warnings, fmt.Sprintf("%s never returned normally in the version that %s deployed: "+
		"see whether that version refuses or fails it, and otherwise leave it more time", strings.Join(untested, " and "), v.deployedBy))
}

// beforeDeployment is called when a fault begins.  Several rollouts in a row deploy one version of a system.
func (s *scriptRun) beforeDeployment(f fault.Spec) {
	if s != nil && f.Kind.IsRolling() && f.Kind != s.coverage.deployedBy.Kind {
		s.coverage.end(s.Counts())
	}
}

// afterDeployment is called for each event of a fault.
func (s *scriptRun) afterDeployment(e fault.Event) {
	if s != nil && e.Spec.Kind.IsRolling() && e.Err == nil {
		s.coverage.begin(e.Spec, s.Counts())
	}
}

// concludeCall tries the method of --call in the version that was deployed last.
func (r *run) concludeCall(ctx context.Context, on endpoints) {
	if r.deployed == nil {
		return
	}
	probeOf := func(w Work) probe { return w.kind().make(w, on) }
	if err := r.awaitFinalRest(ctx, probeOf); err != nil {
		r.cutShort("the run could not be finished: %v", err)
		return
	}
	r.tryLastVersion(ctx, probeOf)
}

// tryLastVersion repeats the preflight, since the load may have ended before a task met the version that
// was deployed last.
func (r *run) tryLastVersion(ctx context.Context, probeOf func(Work) probe) {
	if r.deployed == nil {
		return
	}
	for _, w := range r.cfg.works {
		err := preflight(ctx, r.cfg.Timeout, probeOf(w))
		if err == nil {
			continue
		}
		if ctx.Err() != nil {
			r.cutShort("cut short while %s was tried after %s: %v", w, r.deployed, context.Cause(ctx))
			return
		}
		if outage := r.injector.outage(ctx); outage != "" {
			r.warnings = append(r.warnings, fmt.Sprintf("%s could not be tested after %s, because faults have left %s: %v", w, r.deployed, outage, err))
		} else {
			r.problem(true, "%s does not work after %s: %v", w, r.deployed, err)
		}
	}
}

// warnOfIdleCanaries names the replicated objects of which only some copies got the next version.
func (r *run) warnOfIdleCanaries(ctx context.Context, rep *report.Report) {
	var rolledOut []string
	for _, f := range r.cfg.rollouts() {
		if f.Kind == fault.Rollout {
			rolledOut = append(rolledOut, r.cfg.processesOf(f.Target)...)
		}
	}
	wasLeftOut := func(name string) bool { return !slices.Contains(rolledOut, name) }
	for _, p := range r.cfg.programs {
		hasCanary := p.next != "" && slices.ContainsFunc(r.cfg.processesOf(p.name), wasLeftOut)
		if !hasCanary {
			continue
		}
		service, err := r.testbed.service(ctx, p.name)
		if err == nil && (service.hasPrimary || service.hasStandby) {
			rep.Warnings = append(rep.Warnings, fmt.Sprintf("the next version of %s may have run no call, since a replaced copy comes back "+
				"as a standby: replace all copies with --fault rollout:%[1]s@TIME", p.name))
		}
	}
}
