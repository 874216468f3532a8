package console

import (
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

const maxHistory = 50 // changes of a name that are shown

type historyRow struct {
	nameserver.ChangeRecord
	At             time.Time
	Added, Removed []string // tags
}

// history returns the latest changes of a name, the latest first.
func history(v *fsm.View, name string) (list []historyRow) {
	changes, err := v.Since(v.Oldest())
	if err != nil {
		return nil // Stored data: a state of format 0 has no history
	}
	for i := len(changes) - 1; i >= 0 && len(list) < maxHistory; i-- {
		if changes[i].Name != name {
			continue
		}
		if record := nameserver.RecordOf(&changes[i]); record.Action != "" {
			list = append(list, rowOfChange(&changes[i], record))
		}
	}
	return list
}

// rowOfChange refines the action that watchers get, which calls every member that is out of service suspected.
func rowOfChange(c *fsm.Change, record nameserver.ChangeRecord) historyRow {
	row := historyRow{ChangeRecord: record, At: time.Unix(0, c.Time)}
	switch {
	case c.Kind == fsm.ChangeNameTags:
		var old []string
		if c.OldEntry != nil {
			old = c.OldEntry.Tags
		}
		row.Added, row.Removed = without(record.Tags, old), without(old, record.Tags)
	case c.Kind != fsm.ChangeMemberHealth:
	case c.Member.IsDrained():
		row.Action, row.Reason = "drained", c.Reason
	case c.Member.IsUnready():
		row.Action, row.Reason = "unready", strings.TrimPrefix(row.Reason, fsm.UnreadyPrefix)
	case c.Member.IsHealthy() && c.OldMember != nil && c.OldMember.IsDrained():
		row.Action, row.Reason = "resumed", c.Reason
	}
	return row
}

func without(tags, others []string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool { return slices.Contains(others, tag) })
}
