package conductor

import (
	"encoding/binary"
	"sync"
	"time"
)

// maxChunkBytes bounds one chunk of a large reply to another node.
const maxChunkBytes = 400 << 10

// chunkedReplies holds large replies while other nodes fetch their remaining chunks.
type chunkedReplies struct {
	mu   sync.Mutex // guards what follows
	last uint64
	all  map[uint64][]byte
}

// chunkTTL is how long a large reply is held if its last chunk is not fetched.
const chunkTTL = 10 * time.Second

// keep returns the first chunk of a reply, and a nonzero id if more chunks follow.
func (l *chunkedReplies) keep(answer []byte) (id uint64, first []byte) {
	if len(answer) <= maxChunkBytes {
		return 0, answer
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all == nil {
		l.all = make(map[uint64][]byte)
	}
	l.last++
	id = l.last
	l.all[id] = answer
	time.AfterFunc(chunkTTL, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.all, id)
	})
	return id, answer[:maxChunkBytes]
}

// rest returns the chunk of a reply that begins at offset, which is an unsigned varint.
func (l *chunkedReplies) rest(id uint64, offset []byte) ([]byte, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	answer := l.all[id]
	from, used := binary.Uvarint(offset)
	if used <= 0 || from >= uint64(len(answer)) {
		return nil, false
	}
	if from+maxChunkBytes < uint64(len(answer)) {
		return answer[from : from+maxChunkBytes], true
	}
	delete(l.all, id)
	return answer[from:], true
}
