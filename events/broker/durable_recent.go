package broker

import (
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	// minRecentBytes is the size from which a reply costs more to read again than to keep.
	minRecentBytes   = 64 << 10
	maxRecentReplies = 4
	recentFor        = time.Second
)

// recentReplies caches the latest large replies to reads. The readers of a topic ask for the same
// events one shortly after the other, and each read of a file would copy them twice and verify them.
// The zero value is ready.
type recentReplies struct {
	mu      sync.Mutex
	replies []*recentReply // the oldest first
	expiry  *time.Timer    // runs clear, so that an idle node keeps nothing
}

// recentReply is a reply, with what it depends on in the state.
type recentReply struct {
	request readRequest
	created uint64 // [fsm.Topic].Created
	last    uint64 // offset of the last event in encoded
	encoded []byte // never modified
}

// answers reports whether a read of the topic's files would give this reply.
func (r *recentReply) answers(q readRequest, t *fsm.Topic) bool {
	isKept := t.Created == r.created && t.First <= q.from
	isComplete := len(r.encoded) >= q.maxBytes || r.last == t.Last
	return r.request == q && isKept && isComplete
}

// find returns the reply to a read of the topic t, or nil.
func (c *recentReplies) find(q readRequest, t *fsm.Topic) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.replies {
		if r.answers(q, t) {
			return r.encoded
		}
	}
	return nil
}

// add keeps a reply until newer ones displace it, or none has come for recentFor.
func (c *recentReplies) add(r *recentReply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.replies) == maxRecentReplies {
		c.replies = slices.Delete(c.replies, 0, 1)
	}
	c.replies = append(c.replies, r)
	if c.expiry == nil {
		c.expiry = time.AfterFunc(recentFor, c.clear)
	} else {
		c.expiry.Reset(recentFor)
	}
}

func (c *recentReplies) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replies = nil
}
