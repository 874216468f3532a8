// Package cluster runs one node of the replicated name server.  It puts hashicorp/raft, with its
// log store, snapshots, transport and membership, around the state machine of package fsm.
//
// [Open] starts a node.  [Node.Apply] runs a command on any node: a follower forwards it to the
// leader, which packs the waiting commands into one log entry (group commit).
//
// [Node.View] is a linearizable read on any node (read index; Raft thesis, section 6.4).  The
// leader confirms its leadership with one round of messages that all waiting readers share, and the
// reading node waits until it has applied what was committed when it asked.  DESIGN.md has the
// arguments.
//
// It is a part of the product, and its API may change in any release.  Only [Profile], [LogStore],
// [ErrDamaged] and [ErrNewerVersion] are supported, because package server uses them.
package cluster
