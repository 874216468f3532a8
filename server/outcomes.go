package server

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/node/monitor"
)

// Each node forwards its clients' reports to the other nodes, so that all compute the same status.
const (
	outcomesMessage     = "outcomes"
	certificatesMessage = "client certificates"
)

// callerReports returns the hooks through which the name server reports the failures of callers.
func (n *Node) callerReports() *outcomes.Callers {
	return &outcomes.Callers{
		Missed: n.monitor.Missed,
		Reported: func(ctx context.Context, name string, report []byte) {
			caller, _ := acl.CallerFrom(ctx)
			update, err := outcomes.ParseReport(report, caller.Name)
			if err != nil {
				// The request goes on, because its caller needs the members whatever is wrong with its report.
				n.log.Debug("a caller's report of its failures is invalid", "caller", caller.String(), "group", name, "error", err)
				return
			}
			n.addForCaller(name, update)
		},
		Denied: func(ctx context.Context, name string) {
			caller, _ := acl.CallerFrom(ctx)
			n.addForCaller(name, outcomes.Denial(caller.Name))
		},
	}
}

// judged writes an ACL decision to the audit log.  It also counts the calls that this node denies
// as a router, as a gateway, or for a replicated object, and the publications that it denies.
func (n *Node) judged(c acl.Caller, do acl.Action, name string, d acl.Decision) {
	n.auditDecision(c, do, name, d)
	if dot := strings.LastIndexByte(name, '.'); do == acl.Call && !d.Allowed && !c.Stranger && dot > 0 {
		n.addForCaller(name[:dot], outcomes.Denial(c.Name))
	}
	if do == acl.Publish && !d.Allowed && !c.Stranger {
		n.metrics.served.DeniedPublication(c.Name, name)
	}
}

// addForCaller adds to the record of a service.  Only servers can create a record, so callers
// cannot fill the table.
func (n *Node) addForCaller(name string, update outcomes.Update) {
	if service := (outcomes.Subject{Object: name}); n.outcomes.Has(service) {
		n.outcomes.Share(service, update)
	}
}

// countJobs records the outcomes of jobs that this node has committed.
func (n *Node) countJobs(group outcomes.Subject, update outcomes.Update) {
	n.outcomes.Share(group, update)
	if update.Failures() > 0 {
		n.metrics.jobs.Count(group, update.Counts)
	}
}

// exists reports whether the subject of a record is in the cluster's state.
func (n *Node) exists(s outcomes.Subject) bool {
	if s.Topic == "" {
		return n.isRegistered(s.Object)
	}
	topic, _ := n.raft.Load().LocalView().Topic(s.Topic)
	_, ok := topic.Cursor(s.Subscription)
	return ok
}

// receiveOutcomes answers an outcomesMessage.
func (n *Node) receiveOutcomes(_ context.Context, _ string, body []byte) ([]byte, error) {
	var updates []outcomes.Shared
	if err := json.Unmarshal(body[len(outcomesMessage):], &updates); err != nil {
		return nil, err
	}
	for _, u := range updates {
		n.outcomes.Add(u.Subject, u.Update)
	}
	return nil, nil
}

// receiveCertificates answers a certificatesMessage.
func (n *Node) receiveCertificates(_ context.Context, _ string, body []byte) ([]byte, error) {
	var sightings []monitor.Sighting
	if err := json.Unmarshal(body[len(certificatesMessage):], &sightings); err != nil {
		return nil, err
	}
	for _, s := range sightings {
		n.metrics.served.Add(s)
	}
	return nil, nil
}
