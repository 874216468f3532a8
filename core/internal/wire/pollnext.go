package wire

// PollNext decides whether to busy-poll for a connection's next request.
type PollNext struct {
	Busy     bool // the connection has made many calls: idle ones, of which there may be thousands, are not polled
	Requests int  // requests since Alone was last updated
	Alone    bool // no other connection has made many calls meanwhile
	InRow    int  // polls in a row after several replies
}

// maxInRow is how many times in a row the leader polls for the next requests of a connection that
// makes many calls at once.  A program with one processor serves no other connection meanwhile.
const maxInRow = 64

// After reports whether to poll after a write with that many replies: yes if the client makes one
// call at a time, or if no other client calls. async says that asynchronous calls are running.
func (n *PollNext) After(replies int, async bool) bool {
	if replies == 1 {
		return n.Busy
	}
	if !n.Busy || !n.Alone || async || n.InRow >= maxInRow {
		n.InRow = 0
		return false
	}
	n.InRow++
	return true
}
