package monitor

import (
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var memberKinds = map[string]string{
	memberstats.Failing: diagnosis.MemberFailing, memberstats.Hung: diagnosis.MemberHung, memberstats.Slow: diagnosis.MemberSlow,
}

// checkMembers names the members in service whose statistics show a problem.
func (c *checker) checkMembers(v *fsm.View, stats []naming.MemberStats) {
	for _, m := range stats {
		g, _ := v.Group(m.Group)
		if m.Problem != "" && slices.ContainsFunc(g.Members, func(x fsm.Member) bool { return x.URI == m.URI && x.Health == fsm.Alive }) {
			c.report(naming.Condition{
				Kind: memberKinds[m.Problem], Object: m.Group, What: fmt.Sprintf("The member %.200s of %s is %s: %s", m.URI, m.Group, m.Problem, m.Evidence),
				Do: fmt.Sprintf(`"pyro-cluster ns members %s" shows its latest error.  Restart it, or take it out of service with "pyro-cluster ns drain"`, display.ShellWord(m.Group)),
			})
		}
	}
}

const maxMemberSeries = 1000 // limit on members that have series

var (
	memberLabels  = []string{"group", "member"}
	memberCalls   = prometheus.NewDesc("pyro_member_calls_total", "On the leader: calls that a member reports, by outcome. At most 1,000 members have series.", []string{"group", "member", "outcome"}, nil)
	memberSeconds = prometheus.NewDesc("pyro_member_call_seconds_total", "On the leader: total duration of a member's calls.", memberLabels, nil)
	memberOldest  = prometheus.NewDesc("pyro_member_oldest_call_seconds", "On the leader: the age of a member's oldest running call, 0 if there is none.", memberLabels, nil)
)

// MemberMetrics is a prometheus.Collector of the members' statistics.
type MemberMetrics func() []naming.MemberStats

// Describe implements prometheus.Collector.
func (MemberMetrics) Describe(c chan<- *prometheus.Desc) {
	c <- memberCalls
	c <- memberSeconds
	c <- memberOldest
}

// Collect implements prometheus.Collector.
func (f MemberMetrics) Collect(c chan<- prometheus.Metric) {
	members := f()
	for _, m := range members[:min(len(members), maxMemberSeries)] {
		if !utf8.ValidString(m.Group) || !utf8.ValidString(m.URI) {
			continue
		}
		t := &m.Total
		for outcome, n := range map[string]uint64{"ok": t.Calls - min(t.Calls, t.Errors+t.Refused), "exception": t.Errors, "not_executed": t.Refused} {
			c <- prometheus.MustNewConstMetric(memberCalls, prometheus.CounterValue, float64(n), m.Group, m.URI, outcome)
		}
		c <- prometheus.MustNewConstMetric(memberSeconds, prometheus.CounterValue, t.Seconds, m.Group, m.URI)
		c <- prometheus.MustNewConstMetric(memberOldest, prometheus.GaugeValue, t.Oldest, m.Group, m.URI)
	}
}
