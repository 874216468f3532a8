package nameserver

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// unavailable returns the exception for a node that cannot answer, which makes clients try another.
// An exception from the store passes through unchanged.
func unavailable(err error) *python.Exception {
	if e, ok := errors.AsType[*python.Exception](err); ok {
		return e
	}
	return python.ConnectionClosedError.New("name server: this node cannot answer now: %v", err)
}

func isRemote(err error) bool {
	_, ok := errors.AsType[*python.Exception](err)
	return ok
}

func unknownName(name string) error {
	return errcode.UnknownName.New("%s", name)
}

func forgotten(v *fsm.View, revision uint64) error {
	return errcode.HistoryCompacted.New("it begins after revision %d, want %d", v.Oldest(), revision)
}

func alreadyRegistered(name string) error {
	return errcode.AlreadyRegistered.New("%s", name)
}

func noGroup(name string) error {
	return python.NamingError.New("cannot join group: the name is registered as a single object: %s", name)
}
