package wire

// PollNext decides whether the next request of a connection is polled for.
type PollNext struct {
	Busy     bool // the connection has made many calls: idle ones, of which there may be thousands, are not polled
	Requests int  // since Alone and Only were found out
	Alone    bool // no other connection has made many calls meanwhile
	Only     bool // there was no other connection
	InRow    int  // polls in a row after several replies
}

// maxInRow is how many times in a row the leader polls for the next requests of a connection that
// makes many calls at once: the only connection, and one beside idle ones. While the leader polls,
// others wait for a processor and for the thread that watches the network. With a thousand idle
// connections their calls took 16 ms at p99 without a bound, 6 ms with 8, 2 ms with 1, and 1.4 ms
// without polling.
const maxInRow, maxInRowBeside = 8, 1

// After reports whether to poll after a write that had this number of replies: the client makes one
// call at a time, or nobody else calls.  Beside says that calls run beside the leading goroutine.
func (n *PollNext) After(replies int, beside bool) bool {
	if replies == 1 {
		return n.Busy
	}
	limit := maxInRowBeside
	if n.Only {
		limit = maxInRow
	}
	if !n.Busy || !n.Alone || beside || n.InRow >= limit {
		n.InRow = 0
		return false
	}
	n.InRow++
	return true
}
