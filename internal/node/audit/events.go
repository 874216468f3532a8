package audit

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// Judged records a refusal, or an action that an administrator was allowed.  It is for
// [acl.GuardOptions].
func (l *Log) Judged(c acl.Caller, do acl.Action, name string, d acl.Decision) {
	r := Record{Event: "refused", Who: c.String(), Action: do, Name: name, Reason: d.String()}
	if d.Allowed {
		r.Event = "allowed"
	}
	l.Add(r)
}

// events names the changes that are recorded.  Member health, locks and published events are not.
var events = map[fsm.ChangeKind]string{
	fsm.ChangeNameSet: "registered", fsm.ChangeNameTags: "tagged", fsm.ChangeNameRemoved: "removed",
	fsm.ChangeMemberJoined: "joined", fsm.ChangeMemberLeft: "left",
	fsm.ChangeNodeSet: "node registered", fsm.ChangeNodeRemoved: "node removed",
	fsm.ChangeDocument: "rules set", fsm.ChangeRequeued: "requeued",
}

// Changed records the effects of a Raft log entry.  It skips entries that the node replays after a
// restart.
func (l *Log) Changed(changes []fsm.Change) {
	known := l.Revision()
	for i := range changes {
		c := &changes[i]
		r := Record{Time: time.Unix(0, c.Time), Event: events[c.Kind], Who: c.Actor, Name: c.Name, Reason: c.Reason, Revision: c.Revision}
		switch {
		case c.Revision <= known:
			continue
		case c.Kind == fsm.ChangeRestored:
			r = Record{Event: "snapshot", Revision: c.Revision, Reason: "other nodes have the changes since the line before"}
		case r.Event == "", c.Kind == fsm.ChangeDocument && c.Name != nameserver.RulesDocument:
			continue
		case c.Member != nil:
			r.URI = c.Member.URI
		case c.OldMember != nil:
			r.URI = c.OldMember.URI
		case c.Entry != nil:
			r.URI = c.Entry.URI
		case c.Node != nil:
			r.Name, r.URI = c.Node.ID, c.Node.PyroAddress
		}
		l.Add(r)
	}
}
