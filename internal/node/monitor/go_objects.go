package monitor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	restartGrace  = time.Minute      // a Go replica replays its log before it joins its group
	handoverGrace = 30 * time.Second // the old build drains and saves a snapshot, and a standby restores it
	standbyGrace  = 5 * time.Minute  // a rolling deployment stops the old replicas one at a time

	maxNamedReplicas = 3
)

// isWaitingReplica reports whether a member is a standby or a blocked replica, which checkGoObjects covers.
func isWaitingReplica(v *fsm.View, group string, m fsm.Member) bool {
	return m.IsUnready() && diagnosis.IsGoObject(v, group) && builds.ParseStanding(m.Reason) != builds.Standing{}
}

// checkGoObjects checks the replicated Go objects.  It finds them by their topics, because their group
// ends with its last member.
func (c *checker) checkGoObjects(v *fsm.View, stats []naming.MemberStats) {
	reports := map[string][]naming.MemberStats{}
	for _, m := range stats {
		if m.Total.Replica.Build != "" {
			reports[m.Group] = append(reports[m.Group], m)
		}
	}
	for object, topics := range diagnosis.ReplicatedGoObjects(v) {
		removal := fmt.Sprintf(`remove the topics %s and %s with "pyro-cluster events remove"`, display.ShellWord(topics.Log), display.ShellWord(topics.Snapshots))
		switch o := diagnosis.DescribeGoObject(v, object, reports[object]); {
		case o.StateLost:
			c.report(naming.Condition{
				Kind: diagnosis.ReplicasDown, Object: object, What: fmt.Sprintf("No replica can serve %s, since the cluster was restored from a backup that lacks its state", object),
				Do: "Restore a backup that has the state.  To start it empty, " + removal,
			})
		case len(o.Members) == 0:
			c.reportOutageAfter(restartGrace, naming.Condition{
				Kind: diagnosis.ReplicasDown, Object: object, What: fmt.Sprintf("No replica serves %s, whose state the cluster keeps", object),
				Do: "Start one, or read its log.  To delete the object and its state, " + removal,
			})
		default:
			c.checkBlocked(&o)
			c.checkStandbys(&o)
			c.checkAgreement(&o)
		}
	}
}

// checkBlocked reports the replicas that cannot take over.  That is an outage if no other can serve.
func (c *checker) checkBlocked(o *diagnosis.GoObject) {
	blocked := o.With(diagnosis.RoleBlocked)
	if len(blocked) == 0 {
		return
	}
	if len(o.With(diagnosis.RoleServing, diagnosis.RolePrimary, diagnosis.RoleStandby)) == 0 {
		// The remedy for one build may be another, which has an obstacle of its own.
		var causes, advice []string
		for _, build := range diagnosis.BuildsOf(blocked) {
			r := blocked[slices.IndexFunc(blocked, func(r diagnosis.GoReplica) bool { return r.Build == build })]
			causes = append(causes, fmt.Sprintf("build %s is blocked: %s", build, display.ErrorText(r.Reason)))
			advice = append(advice, unblockAdvice(o.Object, r))
		}
		c.report(naming.Condition{
			Kind: diagnosis.ReplicasDown, Object: o.Object,
			What: fmt.Sprintf("No replica serves %s, because %s", o.Object, strings.Join(causes, ".  And ")),
			Do:   strings.Join(slices.Compact(advice), ".  "),
		})
		return
	}
	for _, r := range blocked {
		c.report(naming.Condition{
			Kind: diagnosis.MemberUnready, Object: o.Object,
			What: fmt.Sprintf("The replica %.200s of %s cannot take over, because build %s is blocked: %s", r.URI, o.Object, r.Build, display.ErrorText(r.Reason)),
			Do:   unblockAdvice(o.Object, r),
		})
	}
}

func unblockAdvice(object string, blocked diagnosis.GoReplica) string {
	tail, isTail := builds.Standing{Obstacle: blocked.Reason}.Tail()
	if !isTail {
		return "Run the previous build, or deploy one that can load the whole state.  Nothing is lost.  The log of a blocked replica has the details"
	}
	return fmt.Sprintf("Run the previous build, %s, once, and stop it gracefully.  "+
		"Or restart build %s with %s=%s, which lets it run those calls again, perhaps with other results",
		tail.Build, blocked.Build, builds.AcceptReplay, display.ShellWord(fmt.Sprintf("%s:%d", object, tail.Last)))
}

// checkStandbys reports a deployment in active mode that does not end.
func (c *checker) checkStandbys(o *diagnosis.GoObject) {
	standbys, serving := o.With(diagnosis.RoleStandby), o.With(diagnosis.RoleServing)
	isOverdue := func(r diagnosis.GoReplica) bool { return time.Since(r.Since) >= standbyGrace }
	switch {
	case len(standbys) == 0 || len(o.With(diagnosis.RolePrimary)) > 0:
	case len(serving) == 0:
		c.reportAfter(handoverGrace, 0, naming.Condition{
			Kind: diagnosis.ReplicasDown, Object: o.Object,
			What: fmt.Sprintf("No replica serves %s, and the standbys of %s have not taken over", o.Object, nameReplicas(standbys)),
			Do:   "Read their logs.  An old replica may still be stopping, or a large state may still be loading.  " + replicasAdvice(o.Object),
		})
	case slices.ContainsFunc(standbys, isOverdue):
		c.report(naming.Condition{
			Kind: diagnosis.StandbyWaiting, Object: o.Object, Warning: true,
			What: fmt.Sprintf("The replicas of %s hold up the standbys of %s, which wait to serve %s", nameReplicas(serving), nameReplicas(standbys), o.Object),
			Do:   "Stop the serving replicas to finish the deployment, or stop the standbys to abandon it",
		})
	}
}

// nameReplicas returns a text such as "build v2 (PYRO:bank@h1:7000, PYRO:bank@h2:7000)".
func nameReplicas(replicas []diagnosis.GoReplica) string {
	var uris []string
	for _, r := range replicas[:min(len(replicas), maxNamedReplicas)] {
		uris = append(uris, fmt.Sprintf("%.200s", r.URI))
	}
	members := strings.Join(uris, ", ")
	if more := len(replicas) - len(uris); more > 0 {
		members += fmt.Sprintf(" and %d more", more)
	}
	names := diagnosis.BuildsOf(replicas)
	if len(names) == 0 {
		return "an unknown build (" + members + ")"
	}
	return fmt.Sprintf("build %.200s (%s)", strings.Join(names, " and "), members)
}

// checkAgreement reports an object whose replicas have given different answers.
func (c *checker) checkAgreement(o *diagnosis.GoObject) {
	i := slices.IndexFunc(o.Members, func(r diagnosis.GoReplica) bool { return r.Disagreement != "" })
	if i < 0 {
		return
	}
	c.report(naming.Condition{
		Kind: diagnosis.ReplicasDisagree, Object: o.Object,
		What: fmt.Sprintf("The replicas of %s disagree, so one of its methods is not deterministic.  %.200s reports: %s", o.Object, o.Members[i].URI, o.Members[i].Disagreement),
		Do: "Find the method that uses the clock, random numbers, the order of a map or anything outside the object, and deploy a fix.  " +
			"Until then callers may get answers that contradict each other",
	})
}
