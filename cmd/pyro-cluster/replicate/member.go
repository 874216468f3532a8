package replicate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/replica/conductor"
)

// EnsureMember creates the object name from d if it does not exist, and returns nil if member, a
// server in d's group, is in sync.  It never redefines an object, because that would resume one that
// a restore has suspended.
func (p Program) EnsureMember(cmd *cobra.Command, name string, d conductor.Definition, member python.URI) error {
	var text string
	err := p.call(cmd, "status", &text, name)
	if errors.Is(err, ErrUnknownObject) {
		definition, _ := json.Marshal(d) // strings always encode
		err = p.call(cmd, "define", &text, name, string(definition))
	}
	if err != nil {
		return err
	}
	var s conductor.Status
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return fmt.Errorf("status: %w", err)
	}
	if s.Group != d.Group {
		return fmt.Errorf("%s exists, and its members are not those of the group %s: end it, or choose another name", name, d.Group)
	}
	reason := s.Trouble
	for _, m := range s.Members {
		if m.URI == member.String() && !s.Starting && !s.Suspended {
			if m.InStep {
				return nil
			}
			reason = m.Trouble
		}
	}
	return fmt.Errorf("not in sync: %s", cmp.Or(reason, "waiting for the state"))
}
