// Package monitor checks a node for conditions under which calls, events or saved state are stuck.
// Its one list is the source of "cluster status", of the web UI and of the metric pyro_problems, so
// they agree.
package monitor

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodemetrics"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	period = 2 * time.Second // interval between rounds of checks
	// maxJoinPeriod is the longest pause between two probes of --join.  They are frequent at first,
	// when the other nodes may be starting.
	maxJoinPeriod = 16 * time.Second
	staleAfter    = time.Minute // the checks count as stalled after this long without a round
	// maxPerKind bounds the conditions of one kind, and thus the metric's series.  One extra
	// condition summarizes the rest.
	maxPerKind = 20
)

// Node is what a [Monitor] needs of its node; *cluster.Node has it.
type Node interface {
	backlog.Reader
	ID() string
	Stats() cluster.Stats
	LocalView() *fsm.View
	LostEvents() []cluster.LostEvents
	WrongClocks() map[string]time.Duration
	Formation(ctx context.Context) cluster.Formation
	Send(ctx context.Context, node string, body []byte) ([]byte, error)
}

// Options name the other parts of the node.
type Options struct {
	Name          string                  // the node's name; empty means its host
	Replicated    func() conductor.Stats  // returns the statistics of replicated Python objects
	Subscriptions func() []events.Problem // returns the problems of durable subscriptions
	// ReplicatedCalls counts the calls of each replicated Python object.  It may be nil.
	ReplicatedCalls func() map[string]memberstats.Message
	Outcomes        *outcomes.Table // the records of all services and consumer groups
	// HasWorker returns a test of which consumer groups have a worker now.  It may be nil.
	HasWorker func() func(topic, subscription string) bool
	// InProgress returns the offsets of the events that workers are handling, so that a long job
	// does not count as lag.  It may be nil.
	InProgress   func(topic, subscription string) []uint64
	Certificates func() []nodemetrics.Certificate // nil if there are none
	Members      func() []naming.MemberStats      // returns the statistics of all members; may be nil
	Services     func() []memberstats.Verdict     // returns the verdicts on all groups; may be nil
	Clients      *Clients                         // the observer of the node's daemon
	// Backup returns the Unix time of the latest backup.  It is nil if the node saves none.
	Backup      func() int64
	BackupEvery time.Duration
	// OtherBackups returns the backups in BackupDir that are not this cluster's.  It may be nil.
	OtherBackups func() []backups.Set
	BackupDir    string
	HoldsFormat  bool // see cluster.Options.HoldFormat
	// ACLDiffers reports whether the node's configured ACL differs from the one in force.  It
	// returns an error if that start would reject the rules.  It may be nil.
	ACLDiffers func() (bool, error)
}

// Monitor checks one node.  Its methods are safe for concurrent use.
type Monitor struct {
	opts      Options
	latest    atomic.Pointer[round] // nil until Run
	formation atomic.Pointer[cluster.Formation]
	ended     endedGroups
	expiring  expiringServers
	unchecked uncheckedServers
}

// round is the result of all checks.
type round struct {
	node       Node
	name       string
	at         time.Time
	leads      bool      // the node was the leader
	leadsSince time.Time // when its checks as the leader began
	revision   uint64    // the registry's revision that was checked
	conditions []naming.Condition
}

// New returns a monitor that reports nothing until Run is called.
func New(opts Options) *Monitor {
	m := &Monitor{opts: opts}
	m.formation.Store(new(cluster.Formation))
	return m
}

// Run checks n until ctx ends.
func (m *Monitor) Run(ctx context.Context, n Node) {
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { m.probeJoin(ctx, n) })
	c := &checker{Options: m.opts, node: n, started: time.Now(), ended: &m.ended, expiring: &m.expiring, unchecked: &m.unchecked}
	c.ages.InProgress = m.opts.InProgress
	c.Name = cmp.Or(c.Name, n.ID())
	m.latest.Store(&round{node: n, name: c.Name, at: time.Now()})
	for {
		c.Name = cmp.Or(m.opts.Name, diagnosis.TitleIn(n.LocalView(), n.ID()))
		m.latest.Store(c.check(ctx, m.latest.Load()))
		if !deadline.WaitTick(ctx, period) {
			return
		}
	}
}

// probeJoin polls whether the nodes of --join form one cluster.  It has its own goroutine, since it
// waits for the network.
func (m *Monitor) probeJoin(ctx context.Context, n Node) {
	delays := backoff.New(period/2, maxJoinPeriod)
	for pause := period / 4; ; {
		f := n.Formation(ctx)
		m.formation.Store(&f)
		if !f.Forming {
			pause = delays.Next()
		}
		if !deadline.WaitTick(ctx, pause) {
			return
		}
	}
}

// Local returns the conditions that this node found in its latest round.  It waits for nothing.
func (m *Monitor) Local() []naming.Condition {
	r := m.latest.Load()
	if r == nil {
		return nil
	}
	all := append(formationConditions(r.name, m.formation.Load()), r.conditionsIn(r.node.LocalView())...)
	if age := time.Since(r.at); age > staleAfter {
		all = append(all, naming.Condition{
			Kind: diagnosis.ChecksStalled, What: fmt.Sprintf("%s has not completed its checks for %.0f s", r.name, age.Seconds()),
			Do: `Check its disk, which may hang.  Save "pyro-cluster support bundle", then restart the node`,
		})
	}
	for i := range all {
		all[i].Node = r.node.ID()
	}
	return all
}

// LeaderChecksAge returns for how long this node has run the checks of a leader.  It is zero before their first round.
func (m *Monitor) LeaderChecksAge() time.Duration {
	r := m.latest.Load()
	if r == nil || !r.leads {
		return 0
	}
	return time.Since(r.leadsSince)
}

// bounded keeps the first conditions of each kind, and summarizes the others.
func bounded(all []naming.Condition) (kept []naming.Condition) {
	counts := map[string]int{}
	hidesProblem := map[string]bool{} // keyed by kind; a summary that hides only notes is a note
	for _, c := range all {
		counts[c.Kind]++
		if counts[c.Kind] <= maxPerKind {
			kept = append(kept, c)
		} else if !c.Warning {
			hidesProblem[c.Kind] = true
		}
	}
	for _, k := range diagnosis.Kinds {
		if more := counts[k.Name] - maxPerKind; more > 0 {
			kept = append(kept, naming.Condition{
				Kind: k.Name, More: more, What: fmt.Sprintf("%d more have the condition %s", more, k.Name),
				Do: "They are listed when the first ones are fixed", Warning: !hidesProblem[k.Name],
			})
		}
	}
	return kept
}
