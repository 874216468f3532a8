package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// repairGrace is how long the repair of missing segments may make no progress before it is reported.
const repairGrace = 5 * time.Minute

// checkNode checks what concerns this node alone.
func (c *checker) checkNode(s cluster.Stats) {
	v := diagnosis.Vitals{Started: c.started, WritesWait: s.WritesWaiting}
	if c.Backup != nil {
		v.BackupEvery, v.BackupLatest = c.BackupEvery, time.Unix(c.Backup(), 0)
	}
	if c.Certificates != nil {
		for _, cert := range c.Certificates() {
			isCA := !strings.HasSuffix(cert.Flag, "-cert")
			v.Certificates = append(v.Certificates, diagnosis.Certificate{Flag: cert.Flag, Subject: cert.Subject, Expires: cert.Expires, Authority: isCA})
		}
	}
	c.report(v.Conditions(c.Name)...)
	c.noteOtherBackups()
	c.report(c.Clients.conditions(c.Name)...)
	for _, l := range c.node.LostEvents() {
		c.report(naming.Condition{
			Kind: diagnosis.EventsLost, Topic: l.Topic, What: fmt.Sprintf("Events %d to %d of topic %s are damaged or missing on all nodes", l.First, l.Last, l.Topic),
			Do: lostEventsAdvice(c.node.LocalView(), l),
		})
	}
	// A full node fetches nothing until it has room, which checkTopics reports.
	if s.SegmentsMissing > 0 && !c.node.LocalView().IsFull(c.node.ID()) {
		c.reportAfter(repairGrace, uint64(s.SegmentsMissing), naming.Condition{
			Kind: diagnosis.RepairStalled, What: fmt.Sprintf("%s cannot get %d files with events from the other nodes", c.Name, s.SegmentsMissing),
			Do: "Its log says why.  Start the nodes that are down, and keep their data directories: they may have the only copy",
		})
	}
}

// checkClocks warns of the wrong clocks that the leader has found.
func (c *checker) checkClocks(v *fsm.View) {
	wrong := c.node.WrongClocks()
	for _, id := range slices.Sorted(maps.Keys(wrong)) {
		direction := "ahead of"
		if wrong[id] < 0 {
			direction = "behind"
		}
		c.report(naming.Condition{
			Kind: diagnosis.WrongClock, Warning: true, Do: "Fix the time synchronization (NTP) of its machine",
			What: fmt.Sprintf("The clock of %s is %v %s the cluster's time", diagnosis.TitleIn(v, id), wrong[id].Abs().Round(time.Second), direction),
		})
	}
}

// formationConditions returns what keeps the nodes of --join from being one cluster.
func formationConditions(node string, f *cluster.Formation) []naming.Condition {
	switch {
	case f.Awaited != "":
		return []naming.Condition{{
			Kind: diagnosis.Forming, What: node + diagnosis.WaitsForCluster + f.Awaited + ", which it has begun to join, and no member answers",
			Do: fmt.Sprintf("Start that cluster's nodes.  If it is gone for good, stop %s, empty its data directory, and start it again", node),
		}}
	case f.Forming && f.Expected > 0:
		return []naming.Condition{{
			Kind: diagnosis.Forming, What: fmt.Sprintf("The cluster is still forming: %d of %d expected nodes", min(f.Found, f.Expected), f.Expected),
			Do: fmt.Sprintf("Start the others with --expect %d, and name them all in --join.  If they run, their logs say what is wrong", f.Expected),
		}}
	case f.Forming:
		return []naming.Condition{{
			Kind: diagnosis.Forming, What: node + " has not joined a cluster yet",
			Do: "Start the nodes that its --join names; they need a leader to let it in.  If they run, its log says what is wrong",
		}}
	case len(f.Foreign) > 0:
		return []naming.Condition{{
			Kind: diagnosis.ForeignCluster, What: fmt.Sprintf("%s is in another cluster than %s, which its --join names", node, strings.Join(f.Foreign, ", ")),
			Do: diagnosis.MergeClusters + ".  If the clusters are meant to be separate, correct --join",
		}}
	}
	return nil
}
