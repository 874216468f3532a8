package cluster

import (
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// process is an operating system process that runs a node, as it describes itself.
type process struct {
	id       string // node id
	address  string // where other nodes reach it
	history  storage.History
	last     uint64 // index of the last log entry on disk when the process started
	starting bool   // true during introduce, and until the node is a member of a cluster
}

// processOf returns the process that a hello describes.
func processOf(h *transport.Hello) process {
	return process{h.ID, h.Address, h.History, h.Last, h.Starting}
}

// A handshake must have room for the longest history.
const _ = uint(transport.MaxHistory - storage.MaxHistory)
