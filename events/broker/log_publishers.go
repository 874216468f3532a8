package broker

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Every node derives the events of durable topics and of the cluster from the log, with the same
// publisher ids and sequence numbers. So a subscriber that fails over recognizes duplicates. These
// are the first halves of those ids.
var (
	topicPrefix   = [8]byte{'t', 'o', 'p', 'i', 'c'}
	clusterPrefix = [8]byte{'c', 'l', 'u', 's', 't', 'e', 'r'}
)

// topicPublisher returns the publisher id for the events of a durable topic. Created distinguishes
// topics of the same name.
func topicPublisher(v *fsm.View, created uint64) protocol.PublisherID {
	return logPublisher(v, topicPrefix, created)
}

// clusterPublisher returns the publisher id for the cluster's own events.
func clusterPublisher(v *fsm.View) protocol.PublisherID { return logPublisher(v, clusterPrefix, 0) }

// logPublisher mixes the cluster's id into the publisher id. A restored or rebuilt cluster uses sequence
// numbers again, and its events must not pass for duplicates.
func logPublisher(v *fsm.View, prefix [8]byte, number uint64) (id protocol.PublisherID) {
	hash := fnv.New64a()
	hash.Write([]byte(v.ClusterID()))
	number ^= hash.Sum64()
	copy(id[:], prefix[:])
	binary.BigEndian.PutUint64(id[8:], number)
	return id
}

// isReserved reports whether id is one of the publisher ids that all nodes share.
func isReserved(id protocol.PublisherID) bool {
	prefix := [8]byte(id[:8])
	return prefix == topicPrefix || prefix == clusterPrefix
}
