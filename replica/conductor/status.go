package conductor

import (
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Status is how a replicated object is.
type Status struct {
	Object  string         `json:"object"`
	Members []MemberStatus `json:"members"`
	// Changes is the number of the last event in the object's log, Saved that of the last one whose
	// call is in the saved state, and StateBytes the size of that state.
	Changes    uint64 `json:"changes"`
	Saved      uint64 `json:"saved"`
	StateBytes int    `json:"state_bytes"`
	// Answered is the number of the last event whose call a member has answered to the present
	// leader.
	Answered uint64 `json:"answered"`
	// Repaired counts members that had another state than the others.  Different are methods of
	// which members gave different answers.  Both are since the present leader began.
	Repaired  int      `json:"repaired"`
	Different []string `json:"different"`
	Trouble   string   `json:"trouble"` // why the state cannot be saved, or the log not be read; or empty
	// Blocked is the call that has kept the others waiting for longer than [BlockedAfter], or nil.
	Blocked *BlockedCall `json:"blocked,omitempty"`

	Mode  Mode   `json:"mode"`            // empty if the leader is of a version that has only active mode
	Group string `json:"group,omitempty"` // see [Definition]
	// Suspended says that the object comes from a backup.  The nodes leave its members alone, and
	// refuse its calls, until it is resumed.
	Suspended bool `json:"suspended,omitempty"`
	// Starting says that the object does not run yet.  Trouble has the reason, if there is one.
	Starting bool `json:"starting,omitempty"`
}

// BlockedAfter is how long a call may run before [Status] reports it.
const BlockedAfter = 10 * time.Second

// BlockedCall is a call that does not return.
type BlockedCall struct {
	Method string    `json:"method"`
	Since  time.Time `json:"since"`
}

// MemberStatus is how a member of a replicated object is.
type MemberStatus struct {
	URI     string    `json:"uri"`
	InStep  bool      `json:"in_step"`
	Behind  int       `json:"behind"` // calls that it has not run yet
	Since   time.Time `json:"since"`  // it is in step, or not
	Trouble string    `json:"trouble"`
	Primary bool      `json:"primary,omitempty"` // it runs the calls, in primary mode
}

func (c *conductor) status() *Status {
	s := &Status{Object: c.object, Different: []string{}} // not null in JSON
	c.saver.mu.Lock()
	s.Repaired = c.saver.repaired
	for method := range c.saver.different {
		s.Different = append(s.Different, method)
	}
	lastErr := c.saver.lastErr
	c.saver.mu.Unlock()
	slices.Sort(s.Different)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		lastErr = c.err
	}
	s.Trouble, s.Changes, s.Answered = textOf(lastErr), c.read, c.answers
	if c.state != nil {
		s.Saved, s.StateBytes = c.state.through, len(c.state.data)
	}
	for _, m := range c.members {
		next, _ := c.findLocked(m.done + 1)
		s.Members = append(s.Members, MemberStatus{URI: m.uri.String(), InStep: m.inSync, Behind: len(c.calls) - next, Since: m.since, Trouble: textOf(m.lastErr)})
	}
	return s
}

// isThatOf reports whether a status is that of an object with these members.
func (d *Definition) isThatOf(s *Status) bool {
	return d.Group == s.Group && d.Group != "" || slices.EqualFunc(d.Members, s.Members, func(text string, m MemberStatus) bool {
		uri, err := python.ParseURI(text)
		return err == nil && uri.String() == m.URI
	})
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}
