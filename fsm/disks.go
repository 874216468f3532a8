package fsm

// QuorumRoomFormat is the format from which topics take events while a quorum has room for them.
// Before it, the full disk of any node refuses them.
const QuorumRoomFormat = 7

// NoRoomDocument is the name of a document that exists while a disk is full, and the nodes that store
// all events are no quorum.  The leader writes it, since the state knows neither which nodes vote nor
// which are running.
const NoRoomDocument = "disk-mark/no-room"

// IsFull reports whether the disk of a node is full.
func (v *View) IsFull(node string) bool {
	_, full := v.full.get(node)
	return full
}

// FullNode returns the id of a node whose full disk keeps all topics from taking events, or "".
func (v *View) FullNode() string {
	if v.full.len() == 0 || v.quorumHasRoom() {
		return ""
	}
	id, _ := v.full.first()
	return id
}

// quorumHasRoom reports whether topics take events although a disk is full.
//
// Stored data: in a log below [QuorumRoomFormat], one full disk has refused the events.
func (v *View) quorumHasRoom() bool {
	if _, noRoom := v.documents.get(NoRoomDocument); noRoom || v.format < QuorumRoomFormat {
		return false
	}
	// Disks of equal size fill up together.  Counting the nodes here stops events at once, before the
	// leader writes NoRoomDocument.
	nodes, withRoom := 0, 0
	for id, n := range v.nodes.all() {
		if n.Removed {
			continue
		}
		nodes++
		if !v.IsFull(id) {
			withRoom++
		}
	}
	return withRoom > nodes/2
}
