package conductor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Status is the status of a replicated object.
type Status struct {
	Object  string         `json:"object"`
	Members []MemberStatus `json:"members"`
	// Changes is the number of the last event in the object's log.  Saved is the number of the last
	// event that the latest checkpoint covers, and StateBytes is the size of that checkpoint's state.
	Changes    uint64 `json:"changes"`
	Saved      uint64 `json:"saved"`
	StateBytes int    `json:"state_bytes"`
	// In primary mode, PlainBytes is the part of the state that each change saves whole.  TableBytes is
	// the size of the entries of its tables, and MaxTableBytes their limit.
	PlainBytes    int `json:"plain_bytes,omitempty"`
	TableBytes    int `json:"table_bytes,omitempty"`
	MaxTableBytes int `json:"max_table_bytes,omitempty"`
	// Answered is the number of the last event whose call a member has answered to the present
	// leader.
	Answered uint64 `json:"answered"`
	// Repaired counts the diverged members that were resynced.  Different lists the methods to
	// which members replied differently.  Both reset when the leader changes.
	Repaired  int      `json:"repaired"`
	Different []string `json:"different"`
	Trouble   string   `json:"trouble"` // error in saving the state or reading the log; empty if none
	// Blocked is the call that has blocked the others for longer than [BlockedAfter], or nil.
	Blocked *BlockedCall `json:"blocked,omitempty"`
	// StalledSince is set when calls have waited for longer than [BlockedAfter], and none was answered.
	StalledSince time.Time `json:"stalled_since,omitzero"`

	Mode     Mode   `json:"mode"`                // empty if the leader is of a version that has only active mode
	Group    string `json:"group,omitempty"`     // see [Definition]
	SeedSize int    `json:"seed_size,omitempty"` // see [Definition]
	// Suspended reports that the object is suspended, as after a restore.  The nodes leave its
	// members alone, and refuse its calls, until it is resumed.
	Suspended bool `json:"suspended,omitempty"`
	// StateLost reports that the cluster was restored from a backup that lacks the object's state, and
	// that no member has supplied one since.
	StateLost bool `json:"state_lost,omitempty"`
	// OfPackage reports whether servers of pc.serve have created the object.
	OfPackage bool `json:"of_package"`
	// Starting reports that the object is not running yet.  Trouble has the error, if there is one.
	Starting bool `json:"starting,omitempty"`
	// Waiting is set while events that its calls have committed cannot reach their topic.
	Waiting *WaitingEvents `json:"waiting,omitempty"`
	// Notes are sentences about the object that need no urgent action, mostly from its primary.
	Notes []string `json:"notes,omitempty"`
}

// WaitingEvents are committed events that wait, in order, because the first cannot reach its topic.
type WaitingEvents struct {
	Object string    `json:"object"`
	Count  int       `json:"count"`
	Topic  string    `json:"topic"`          // topic of the first event
	Since  time.Time `json:"since,omitzero"` // when the first event was committed
	Reason string    `json:"reason"`
	Remedy string    `json:"remedy"`
}

// BlockedAfter is how long a call may run before [Status] reports it.
const BlockedAfter = 10 * time.Second

// BlockedCall is a call that does not return.
type BlockedCall struct {
	Method string    `json:"method"`
	Since  time.Time `json:"since"`
}

// MemberStatus is the status of one member of a replicated object.  InStep reports whether it is in
// sync, and Trouble is the error if it is not.  A member that is in sync has Trouble if it may be hung.
type MemberStatus struct {
	URI     string    `json:"uri"`
	InStep  bool      `json:"in_step"`
	Behind  int       `json:"behind"` // lag: the number of calls that its state lacks
	Since   time.Time `json:"since"`  // when InStep last changed
	Trouble string    `json:"trouble"`
	Primary bool      `json:"primary,omitempty"` // the member is the primary, in primary mode
	Loading bool      `json:"loading,omitempty"` // the member is out of sync, and busy taking the state
	// Lagging reports that a standby is out of sync because it does not keep up with the changes.
	Lagging bool `json:"lagging,omitempty"`
}

// HungPrimary returns the primary if it fails its health checks and stays in service, as it does
// without a standby.  It may be frozen, or be running a call that holds the GIL.
func (s *Status) HungPrimary() (primary MemberStatus, ok bool) {
	i := slices.IndexFunc(s.Members, func(m MemberStatus) bool { return m.Primary && m.InStep && m.Trouble != "" })
	if i < 0 {
		return MemberStatus{}, false
	}
	return s.Members[i], true
}

// canTakeOver reports whether the member has accepted a state and answers, even if it has to catch up first.
func (m MemberStatus) canTakeOver() bool { return m.InStep || (m.Lagging && !m.Loading) }

// isThatOf reports whether a status shows the members of this definition.
func (d *Definition) isThatOf(s *Status) bool {
	return (d.Group == s.Group && d.Group != "") || slices.EqualFunc(d.Members, s.Members, func(text string, m MemberStatus) bool {
		uri, err := python.ParseURI(text)
		return err == nil && uri.String() == m.URI
	})
}

// Bounds of the notes of a member.
const (
	maxNotes     = 10
	maxNoteChars = 400
)

// parseNotes returns the sentences in a member's list, each on one line.
func parseNotes(v any) (notes []string) {
	items, _ := python.Sequence(v)
	for _, item := range items[:min(len(items), maxNotes)] {
		if text, ok := item.(string); ok {
			notes = append(notes, fmt.Sprintf("%.*s", maxNoteChars, strings.Join(strings.Fields(text), " ")))
		}
	}
	return notes
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}
