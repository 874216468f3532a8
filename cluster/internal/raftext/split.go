package raftext

import (
	"iter"

	"github.com/hashicorp/raft"
)

// maxAppendBytes is how many bytes of entries one request has, unless a single entry is larger.  Raft
// only counts entries, which may be large.  A single request with a follower's whole backlog would
// time out.
const maxAppendBytes = 2 << 20

// split yields the requests in which req is sent, in order.  That is req itself if it is small
// enough.  The caller should send all parts, or raft would read the remaining entries from disk
// again.
func split(req *raft.AppendEntriesRequest) iter.Seq[*raft.AppendEntriesRequest] {
	return func(yield func(*raft.AppendEntriesRequest) bool) {
		if fitting(req.Entries) == len(req.Entries) {
			yield(req)
			return
		}
		for rest := *req; len(rest.Entries) > 0; {
			part, n := rest, fitting(rest.Entries)
			part.Entries, rest.Entries = rest.Entries[:n], rest.Entries[n:]
			rest.PrevLogEntry, rest.PrevLogTerm = part.Entries[n-1].Index, part.Entries[n-1].Term
			if !yield(&part) {
				return
			}
		}
	}
}

// fitting returns how many of the first entries fit into one request.
func fitting(entries []*raft.Log) int {
	bytes := 0
	for i, l := range entries {
		bytes += len(l.Data)
		if bytes > maxAppendBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}
