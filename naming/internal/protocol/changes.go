package protocol

import (
	"cmp"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ChangesReply is the result of the method changes: a dict with a list of dicts.
type ChangesReply struct {
	Revision uint64
	Changes  []ChangeRecord
	Cluster  string // id of the cluster that the revisions belong to; empty until the cluster has one
}

// ChangeRecord is a naming.Change on the wire.
type ChangeRecord struct {
	Revision uint64
	Time     float64 // seconds since 1970
	Action   string
	Name     string
	URI      string
	Tags     []string
	Member   string
	Reason   string
	Actor    string
}

// Read decodes a reply.  It skips unknown keys, which later versions may add.
func (a *ChangesReply) Read(d *expose.Decoder) {
	d.ShareTexts()
	for range d.Dict() {
		switch d.String() {
		case "revision":
			a.Revision = d.Uint64()
		case "cluster":
			a.Cluster = d.String()
		case "changes":
			a.Changes = make([]ChangeRecord, d.List())
			for i := range a.Changes {
				a.Changes[i].read(d)
			}
		default:
			d.Value(new(any))
		}
	}
}

func (r *ChangeRecord) read(d *expose.Decoder) {
	for range d.Dict() {
		switch d.String() {
		case "revision":
			r.Revision = d.Uint64()
		case "time":
			r.Time = d.Float64()
		case "action":
			r.Action = d.String()
		case "name":
			r.Name = d.String()
		case "uri":
			r.URI = d.String()
		case "tags":
			r.Tags = make([]string, d.List())
			for i := range r.Tags {
				r.Tags[i] = d.String()
			}
		case "member":
			r.Member = d.String()
		case "reason":
			r.Reason = d.String()
		case "actor":
			r.Actor = d.String()
		default:
			d.Value(new(any))
		}
	}
}

// MarshalPython implements [python.Marshaler].
func (a *ChangesReply) MarshalPython() (any, error) {
	changes := make([]any, len(a.Changes))
	for i, r := range a.Changes {
		changes[i] = python.Dict{
			{Key: "revision", Value: r.Revision}, {Key: "time", Value: r.Time}, {Key: "action", Value: r.Action},
			{Key: "name", Value: r.Name}, {Key: "uri", Value: r.URI}, {Key: "tags", Value: Texts(r.Tags)},
			{Key: "member", Value: r.Member}, {Key: "reason", Value: r.Reason}, {Key: "actor", Value: r.Actor},
		}
	}
	return python.Dict{{Key: "revision", Value: a.Revision}, {Key: "changes", Value: changes}, {Key: "cluster", Value: a.Cluster}}, nil
}

// WriteMsgpack implements [python.MsgpackMarshaler].
func (a *ChangesReply) WriteMsgpack(w *python.MsgpackWriter) {
	w.Dict(3)
	w.Text("revision")
	w.Uint(a.Revision)
	w.Text("changes")
	w.List(len(a.Changes))
	for i := range a.Changes {
		r := &a.Changes[i]
		w.Dict(9)
		w.Text("revision")
		w.Uint(r.Revision)
		w.Text("time")
		w.Float(r.Time)
		w.Text("tags")
		w.List(len(r.Tags))
		for _, tag := range r.Tags {
			w.Text(tag)
		}
		for _, text := range [...]struct{ key, value string }{
			{"action", r.Action}, {"name", r.Name}, {"uri", r.URI}, {"member", r.Member}, {"reason", r.Reason}, {"actor", r.Actor},
		} {
			w.Text(text.key)
			w.Text(text.value)
		}
	}
	w.Text("cluster")
	w.Text(a.Cluster)
}

// RecordOf converts a change of the state machine.  The action is empty if the change is not about
// a name.
func RecordOf(c *fsm.Change) ChangeRecord {
	d := ChangeRecord{Revision: c.Revision, Time: float64(c.Time/1000) / 1e6, Name: c.Name, Reason: c.Reason, Actor: c.Actor}
	if c.Entry != nil {
		d.URI, d.Tags = c.Entry.URI, c.Entry.Tags
	}
	m := c.Member
	switch c.Kind {
	case fsm.ChangeNameSet:
		d.Action = "registered"
	case fsm.ChangeNameTags:
		d.Action = "tagged"
	case fsm.ChangeNameRemoved:
		d.Action = "removed"
	case fsm.ChangeMemberJoined:
		d.Action = "joined"
	case fsm.ChangeMemberLeft:
		d.Action, m = "left", c.OldMember
	case fsm.ChangeMemberHealth:
		d.Action = "alive"
		if m.Health == fsm.Suspect {
			d.Action = "suspected"
		}
		d.Reason = m.Reason
		if c.Reason != "" && (m.IsDrained() || (m.Health == fsm.Alive && c.OldMember != nil && c.OldMember.IsDrained())) {
			d.Reason = cmp.Or(m.Reason, "resumed") + ": " + c.Reason
		}
	default:
		return d
	}
	if m != nil {
		d.URI, d.Member = m.URI, m.ID
	}
	return d
}
