package raftext

import (
	"bytes"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// receiveSnapshot reads the body of an InstallSnapshot request into memory, and reports whether it
// is complete.  If not, it has answered the request.
//
// Raft would read the body in its main goroutine, and could not vote while the sender hangs.  It
// would also read no faster than the disk writes, and the sender would time out on a slow disk.
// The body is compressed, and much smaller than the state that is about to be loaded from it.
func receiveSnapshot(rpc *raft.RPC, r *raft.InstallSnapshotRequest) bool {
	body, err := io.ReadAll(rpc.Reader)
	if err == nil && int64(len(body)) < r.Size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		rpc.Respond(&raft.InstallSnapshotResponse{}, fmt.Errorf("cluster: receive snapshot: got %d of %d bytes: %w", len(body), r.Size, err))
		return false
	}
	rpc.Reader = bytes.NewReader(body)
	return true
}

// skipSnapshot responds in raft's place when this node already has all entries of a leader's
// snapshot (Raft paper, figure 13, step 6).  The leader then continues with the entries after it
// (see fitAppend).
//
// Raft would install any snapshot of a current term, and roll back the state and the configuration
// to it.  Such a snapshot arrives when the network delivers it after the leader has given up, when
// the leader resends it because this node's disk is slower than its timeout, and when a new leader
// has an older one than the deposed leader had.
func (t *Transport) skipSnapshot(rpc *raft.RPC) bool {
	r, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok || !t.c.Covers(r.LastLogIndex, r.LastLogTerm) {
		return false
	}
	rpc.Respond(&raft.InstallSnapshotResponse{Term: r.Term, Success: true}, nil)
	return true
}
