package core

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// allows reports whether the connection's gate, if it has one, lets a direct call through.
func (c *serverConn) allows(m *method) bool {
	return c.gate == nil || m.object == daemonID || c.gate.Allows(m.object, m.Name)
}

// checkGate returns the error of the connection's gate for a request.  A batch passes only as a whole.
func (c *serverConn) checkGate(call *servedCall, o *object, r python.Request, flags uint16) error {
	if c.gate == nil || r.Object == daemonID {
		return nil
	}
	for _, member := range membersOf(r, flags) {
		// An instance may have more members than its prototype.  Otherwise the call fails with an AttributeError.
		mayExist := o.instances != nil || o.methods[member] != nil || o.attributes[member] != nil
		if !mayExist {
			continue
		}
		if err := c.gate.Check(call, r.Object, member); err != nil {
			return err
		}
		call.gatedMember = member
	}
	return nil
}

// membersOf returns the methods or the attribute that a request names.  A malformed name is empty.
func membersOf(r python.Request, flags uint16) []string {
	switch {
	case flags&wire.FlagBatch != 0:
		names := make([]string, len(r.Args))
		for i, item := range r.Args {
			names[i], _ = batchedName(item)
		}
		return names
	case r.Method == "__getattr__", r.Method == "__setattr__":
		name, _ := attributeName(r.Args, 1)
		return []string{name}
	}
	return []string{r.Method}
}

// denialOfStream returns an error if the gate no longer lets the caller use the method whose stream it reads.
func (c *servedCall) denialOfStream() error {
	if c.conn.gate == nil || c.gatedMember == "" {
		return nil
	}
	err := c.conn.gate.Check(c, c.info.Object, c.gatedMember)
	if !errors.Is(err, python.PermissionError) {
		return nil // A connection that the gate dismisses still finishes its streams.
	}
	return err
}
